"""The version of snapkit."""

__version__ = "0.21.0"
