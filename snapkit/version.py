"""The version of snapkit."""

__version__ = "0.12.0"
