"""The version of snapkit."""

__version__ = "0.6.0"
