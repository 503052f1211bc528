"""The version of snapkit."""

__version__ = "0.17.0"
