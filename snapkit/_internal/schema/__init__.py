"""Lists Nomad's record types and their fields, and decodes values."""
