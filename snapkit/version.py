"""The version of snapkit."""

__version__ = "0.13.0"
