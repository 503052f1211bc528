"""The repository itself: the manual, the README, the wheel, and rules for all source files."""
