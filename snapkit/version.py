"""The version of snapkit."""

__version__ = "0.19.0"
