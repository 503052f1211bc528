"""The result of a restore or a rollback, and what a terminal shows of it."""
