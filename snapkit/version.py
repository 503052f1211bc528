"""The version of snapkit."""

__version__ = "0.20.0"
