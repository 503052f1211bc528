"""What a terminal shows after a restore or a rollback. Scripts get the findings instead."""
