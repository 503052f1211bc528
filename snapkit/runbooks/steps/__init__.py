"""The functions behind the steps of the runbooks. A runbook's class has their order."""
