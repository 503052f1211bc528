"""Describes an action in a few words, with the value by which a reader can judge it."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Mapping
from functools import cached_property

from snapkit._internal.display.text import listed
from snapkit._internal.raftlog.verbs import Verb
from snapkit._internal.schema.codec import as_list, maps, to_json, unpack
from snapkit._internal.schema.credentials import mask_credentials
from snapkit._internal.schema.types import BY_TABLE
from snapkit.analysis.access.scopes import explain_acl
from snapkit.analysis.actions import Action
from snapkit.analysis.actions.objects import capabilities_of
from snapkit.analysis.records.changed_fields import MAX_CHANGES, describe_change, describe_changes, task_settings
from snapkit.analysis.records.packed import Key, json_of
from snapkit.investigate.triage.action_index import ClusterActions, is_first_version
from snapkit.investigate.triage.routine_actions import form_of_parameter, parameters_of
from snapkit.investigate.triage.settings import changed_settings

MAX_VALUES = 3  # programs of a job, or parameters of a run
MAX_SETTINGS = 5  # that a job version changed
MAX_GRANTS = 6  # policies or roles
MIN_RUNS = 2  # other runs of a job that show what its parameters usually are
_BEFORE_OPERATOR = re.compile(r" (?=(?:and|or) )")
_WRITES = (Verb.CREATED, Verb.CHANGED)


class DecidingValues:
    """Describes the actions in one cluster."""

    def __init__(self, cluster: ClusterActions) -> None:
        self._cluster = cluster

    def detail(self, action: Action) -> str:
        """Return the details of an action. They replace those of `actions()` where these omit what matters."""
        detail = self._cluster.detail(action)
        if action.after is None or action.was_overwritten:
            return detail
        if is_first_version(action) and self._cluster.mask is not None:  # with secrets, it has the programs already
            return ", ".join(filter(None, (detail, self._programs(action.after))))
        if action.action == Verb.DISPATCHED:
            return self._dispatch(action, action.after)
        if action.action == Verb.REGISTERED and action.before is not None:
            return self._version(action, action.before, action.after)
        if action.action == Verb.RESTORED:
            is_policy = action.table == "acl_policies"
            grant = capabilities_of(action.after, explain_acl) if is_policy else self.grant(action)
            return "; ".join(filter(None, (grant, detail)))
        if action.action not in _WRITES:
            return detail
        if action.table == "variables" and self._cluster.mask is not None:
            return detail.replace(" to a new value", "")  # That is the usual case.
        if action.table == "acl_policies" and (former := self._cluster.former_version(action)):
            return self._policy_change(former, action.after) or detail
        if action.before is not None and not action.changes:
            return detail
        selectors = [change.values(self._cluster.mask) for change in action.changes if change.path == "Selector"]
        if selectors:  # This comes first, because a long line is cut.
            was, now = selectors[0]
            return f"{_selector_change(str(was or ''), str(now or ''))}; {self.grant(action)}"
        return self.grant(action) or detail

    def grant(self, action: Action) -> str:
        """Return what a client token, a role or a binding rule grants after an action. Empty for other objects."""
        if action.after is None or action.table not in ("acl_tokens", "acl_roles", "acl_binding_rules"):
            return ""
        record = to_json(unpack(action.after), BY_TABLE[action.table].type, self._cluster.mask)
        if not isinstance(record, dict):
            return ""
        if action.table == "acl_binding_rules":
            return binding_of(record)
        policies = [link.get("Name") if isinstance(link, dict) else link for link in as_list(record.get("Policies"))]
        roles = [self._role_names.get(str(link.get("ID")), link.get("ID")) for link in maps(record, "Roles")]
        parts = []
        for kind, names in (("policies", policies), ("roles", roles)):
            if names:
                parts.append(f"{kind} {listed(list(map(str, names)), MAX_GRANTS)}")
        return mask_credentials(", ".join(parts), self._cluster.mask)

    @cached_property
    def _role_names(self) -> Mapping[str, str]:
        """The name of each role by its ID. A stored token has only the IDs of its roles."""
        records = {key: bytes(record) for key, record in self._cluster.newest("acl_roles").items()}
        for action in self._cluster.user_actions:
            if action.table == "acl_roles" and action.key and action.after is not None:
                records.setdefault(action.key, action.after)
        return {str(key[0]): str(json_of("acl_roles", record).get("Name")) for key, record in records.items()}

    def _version(self, action: Action, before: bytes, after: bytes) -> str:
        """Return the details of a job version, without release numbers that would displace other changes."""
        detail = self._cluster.detail(action)
        if len(action.changes) <= MAX_CHANGES:
            return detail
        usual_text = describe_changes("jobs", before, after, self._cluster.mask)
        if not detail.endswith(usual_text):
            return detail
        numbers = {setting.path for setting in changed_settings(action) if setting.is_release_number}
        changes = [change for change in action.changes if change.path not in numbers] or action.changes
        parts = dict.fromkeys(describe_change(change, self._cluster.mask) for change in changes)
        return detail.removesuffix(usual_text) + listed(list(parts), MAX_SETTINGS)

    def _programs(self, job: bytes) -> str:
        programs = dict.fromkeys(
            f"{path.rpartition('.')[2]} {value}" for path, value in task_settings(job, self._cluster.mask)
        )
        return listed(list(programs), MAX_VALUES)

    def _policy_change(self, before: bytes, after: bytes) -> str:
        """Return only what a policy gained and lost. Empty if its workload changed too, which its details have."""
        if json_of("acl_policies", before).get("JobACL") != json_of("acl_policies", after).get("JobACL"):
            return ""
        lost, gained = permission_changes(before, after)
        parts = []
        if gained:
            parts.append(f"may now {gained}")
        if lost:
            parts.append(f"before: {lost}" if gained else f"may no longer {lost}")
        return mask_credentials("; ".join(parts), self._cluster.mask)

    # -- dispatches

    def _dispatch(self, action: Action, run: bytes) -> str:
        """Return the parameters in which a run differs from the other runs of its job."""
        parameters = parameters_of(run)
        unusual = []
        for name, forms in self._forms[action.key].items():
            form = form_of_parameter(parameters[name]) if name in parameters else None
            has_usual_form = max(forms.values()) >= MIN_RUNS  # The name of a customer differs in each run.
            if has_usual_form and forms[form] == 1:
                unusual.append(name)
        if self._cluster.mask is None:
            values = [f"{name} {parameters.get(name, 'missing')}" for name in unusual or parameters]
        else:
            values = unusual
        if unusual:
            return f"differs from the other runs in {listed(values, MAX_VALUES)}"
        return listed(values, MAX_VALUES)

    @cached_property
    def _forms(self) -> Mapping[Key, Mapping[str, Counter[str | None]]]:
        """The number of runs with each form of each parameter, by job. None counts the runs without it."""
        runs: Counter[Key] = Counter()
        forms: dict[Key, dict[str, Counter[str | None]]] = defaultdict(lambda: defaultdict(Counter))
        for action in self._cluster.user_actions:
            if action.action == Verb.DISPATCHED and action.after is not None:
                runs[action.key] += 1
                for name, value in parameters_of(action.after).items():
                    forms[action.key][name][form_of_parameter(value)] += 1
        for job, parameters in forms.items():
            for counts in parameters.values():
                counts[None] = runs[job] - counts.total()
        return forms


def binding_of(rule: Mapping[str, object]) -> str:
    """Return what a binding rule grants, and to whom: `logins with sso get role ops if "ops" in list.groups`."""
    granted = f"{rule.get('BindType')} {rule.get('BindName') or ''}".strip()
    condition = f" if {rule['Selector']}" if rule.get("Selector") else ""
    return f"logins with {rule.get('AuthMethod')} get {granted}{condition}"


def _selector_change(was: str, now: str) -> str:
    """Return the conditions in which two selectors differ: `selector gained: or "guests" in list.groups`."""
    old, new = (_BEFORE_OPERATOR.split(" ".join(selector.split())) for selector in (was, now))
    parts = []
    for verb, terms, others in (("gained", new, old), ("lost", old, new)):
        if differing := [term for term in terms if term and term not in others]:
            parts.append(f"{verb}: {' '.join(differing)}")
    return f"selector {'; '.join(parts) or 'rearranged'}"


def permission_changes(before: bytes, after: bytes) -> tuple[str, str]:
    """Return the permissions that only the old version of a policy grants, and those that only the new one does."""
    was = capabilities_of(before, explain_acl).split("; ")
    now = capabilities_of(after, explain_acl).split("; ")
    lost = "; ".join(permission for permission in was if permission not in now)
    gained = "; ".join(permission for permission in now if permission not in was)
    return lost, gained
