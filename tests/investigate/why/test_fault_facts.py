"""A kind of fault can't be added with only some of the facts that `why()` needs."""

import pytest

from snapkit.analysis.health.faults import Kind
from snapkit.investigate.why.fault_facts import FaultFacts, facts_of


@pytest.mark.parametrize("kind", Kind)
def test_each_kind_has_consistent_facts(kind):
    facts = facts_of(kind)
    if facts.is_registry_access:
        assert facts.is_download
    if facts.is_download:
        assert facts.step_fields
        assert facts.reported_fields
    if facts.step_fields or facts.node_properties is not None or facts.is_before_templates:
        assert facts.is_before_start
    if facts.version_evidence != FaultFacts().version_evidence:
        assert facts.reported_fields
