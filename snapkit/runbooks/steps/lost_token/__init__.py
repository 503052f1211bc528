"""The steps of lost-token: regain access, list what to rotate, lock out, check that, and bring back access.

`runbooks/lost_token.py` has their order. Here, only `lock_out_writes.py` and `bring_back_writes.py` write to the
cluster. A runbook performs the lock-out, because a pasted block of commands goes on after an error.
"""
