"""What to review and rotate after a leak: `rotation_list()` and `baseline_differences()`."""
