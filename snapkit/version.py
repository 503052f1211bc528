"""The version of snapkit."""

__version__ = "0.18.0"
