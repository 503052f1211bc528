"""The `nomad` commands in the advice of the checks have their namespace and their arguments."""

import re

import pytest

from snapkit.checks.registry import read_checks

pytestmark = pytest.mark.runs("always")

#: A command -> what it needs. Without its namespace, Nomad answers that the object does not exist.
NEEDS = {
    "nomad service delete": "-namespace=NAMESPACE NAME ID",
    "nomad volume status": "-namespace=NAMESPACE VOLUME",
    "nomad namespace apply": "NAME",
    "nomad node pool apply": "FILE",
}


def test_each_command_is_complete():
    advice = "\n".join(check.advice_template for check in read_checks("snapkit.checks").values())
    for command, arguments in NEEDS.items():
        assert set(re.findall(f"`{command} ?([^`]*)`", advice)) == {arguments}
