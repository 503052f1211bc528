"""The version of snapkit."""

__version__ = "0.15.0"
