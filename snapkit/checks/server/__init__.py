"""The checks of a server's data directory. `checks/verify_data_directory.py` runs them."""
