"""The version of snapkit."""

__version__ = "0.11.0"
