"""The version of snapkit."""

__version__ = "0.10.0"
