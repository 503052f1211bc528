"""What `Runbook` is made of: the mode of a run, its prompts, its timeline and its summary."""
