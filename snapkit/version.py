"""The version of snapkit."""

__version__ = "0.4.0"
