"""The version of snapkit."""

__version__ = "0.16.0"
