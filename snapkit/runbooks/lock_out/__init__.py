"""The lock-out of the runbook lost-token, its check, and the way back.

The three steps are in `steps.py`, `check_step.py` and `way_back_step.py`. Only `procedure.py` and `way_back_writes.py`
write to the cluster.
"""
