"""The version of snapkit."""

__version__ = "0.7.0"
