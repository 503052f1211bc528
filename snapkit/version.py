"""The version of snapkit."""

__version__ = "0.8.0"
