"""Reads the screen of a restore wizard."""

from snapkit.jupyter.wizard import RestoreWizard


def controls(steps: RestoreWizard) -> list[str]:
    """Return the buttons and fields that are visible."""
    names: tuple[str, ...] = ("token", "plan_button", "go_on_button", "restart_button", "seen_button")
    names += ("confirm", "restore_button", "back_button")
    return [name for name in names if getattr(steps, name).layout.display != "none"]


def status(steps: RestoreWizard) -> str:
    return steps.outcome.status if steps.outcome is not None else ""
