"""The functions behind the lock-out of the runbook lost-token, its check, and the way back.

The steps are in `../lost_token.py`. Here, only `procedure.py` and `way_back_writes.py` write to the cluster.
A runbook performs the lock-out, because a pasted block of commands goes on after an error.
"""
