"""One module for each command, with its name. `NAME_*.py` are the parts of a large one."""
