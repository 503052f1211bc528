"""The checks of a snapshot. `checks/verify_file.py` runs them."""
