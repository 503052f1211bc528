"""The version of snapkit."""

__version__ = "0.5.0"
