"""Code that several packages share. No program should import it."""
