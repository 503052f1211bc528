"""The lock-out of the runbook lost-token: `procedure.py` writes, and `steps.py` asks and checks."""
