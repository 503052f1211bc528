"""The steps of the notebooks in `notebooks/runbooks/`. `runbook.py` has the contract that all of them follow."""
