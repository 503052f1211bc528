"""The version of snapkit."""

__version__ = "0.14.0"
