"""Rules that hold for all public functions and front ends: their names, arguments, errors and results."""
