"""The version of snapkit."""

__version__ = "0.9.0"
