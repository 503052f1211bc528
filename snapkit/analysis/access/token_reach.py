"""Follows a leaked token through a cluster's history, to all that its holder could read.

The holder has the leaked token, and from then on each token whose secret is in a job, a job file or a variable that the
holder could read. A token counts while it exists and has not expired, with the permissions of that moment. So does the
workload identity of each task that the holder controls. Nothing shows when the token leaked, so all history counts.

Source: Nomad's nomad/auth/auth.go, and the checks in its endpoints.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from functools import cache
from hashlib import sha256
from itertools import takewhile

from msgspec.structs import astuple

from snapkit._internal.display.text import key_text
from snapkit._internal.model.acl import Policy, Role, Token
from snapkit._internal.model.decoding import decode_record, decoded
from snapkit._internal.model.policy_parser import RulesError
from snapkit._internal.schema.codec import EMPTY_MAP, Buffer
from snapkit._internal.schema.credentials import mask_credentials
from snapkit.analysis.access.acl import Acl
from snapkit.analysis.access.holder_permissions import OWN_VARIABLES, parse_or_error
from snapkit.analysis.access.job_fields import JobFields
from snapkit.analysis.access.secret_history import ACL_TABLES, POLICIES, ROLES, TOKENS, Moment, SecretHistory, Version
from snapkit.analysis.records.packed import Key

BY_MANAGEMENT = "a management token can read it"
_LEAKED = "the leaked token"
#: With one of these, a token can run code in a task or read its files, and so gets what the task's identity can read.
_TASK_ACCESS = ("submit-job", "register-job", "alloc-exec", "read-fs", "read-logs")
_NOUNS = {"variables": "variable", "jobs": "job", "job_submissions": "job file of"}
_ACL_NOUNS = {TOKENS: "token", ROLES: "role", POLICIES: "policy"}


class _Reader:
    """A token of the holder, or the identity of a task that such a token controls."""

    def __init__(self, acl: Acl, owner: str, *, is_task: bool) -> None:
        """`owner` has the words for that token."""
        self.acl = acl
        self._task = f"a task that {owner} controls"
        self.name = self._task if is_task else owner
        self.controls = cache(lambda namespace: any(acl.allow_namespace(namespace, each) for each in _TASK_ACCESS))
        self._reads_jobs = cache(lambda namespace: acl.allow_namespace(namespace, "read-job"))

    def who_reads(self, table: str, key: Key) -> str:
        """Return the words for this reader, or for its task, if that can read a variable or a job. Else return ""."""
        namespace, path = map(str, key)
        if table != "variables":
            return self.name if self._reads_jobs(namespace) or self.controls(namespace) else ""
        if self.acl.allow_variable(namespace, path, "read"):
            return self.name
        return self._task if f"{path}/".startswith(f"{OWN_VARIABLES}/") and self.controls(namespace) else ""


class Reach:
    """What the holder of some leaked tokens could read. Each reason is a phrase for the column Why.

    Attributes:
        everything: The reason if the holder could read all secrets, as with a management token; else "".
        tokens: The further tokens that the holder could use: accessor ID -> the name, and the reason.
        variables: The key of each variable -> the reason.
        jobs: The same for jobs. The readable versions are added to `fields`.
        undecrypted: The readable variables with a version that could not be searched for tokens.
        unknown: The tokens, roles and policies of the holder that may have had permissions which nothing shows.
    """

    def __init__(self, history: SecretHistory, leaked: Collection[str], fields: JobFields) -> None:
        self.everything = ""
        self.tokens: dict[str, tuple[str, str]] = {}
        self.variables: dict[Key, str] = {}
        self.jobs: dict[Key, str] = {}
        self.undecrypted: set[Key] = set()
        self.unknown: set[str] = set()
        self._history = history
        self._fields = fields
        self._held = dict.fromkeys(leaked, "")  # accessor ID -> where the secret was. It may be of no use
        self._searched: set[bytes] = set()  # digests of records
        self._combined = cache(_combine_rules)
        # The state at the current moment:
        self._time = 0
        self._acl_records: dict[str, dict[Key, Buffer]] = {table: {} for table in ACL_TABLES}
        self._unread: dict[tuple[str, Key], list[Buffer]] = {}  # the versions of each variable, job and job file
        self._readers: dict[frozenset[str], _Reader] = {}  # by the rules of their policies
        self._sources: dict[tuple[str, Key], str] = {}  # the ACL objects behind the readers, with their names
        self._readers_end: float = 0  # the time after which the readers must be found again
        for moment in history.moments():
            self._advance(moment)

    def _advance(self, moment: Moment) -> None:
        self._time = max(self._time, moment.time or 0)
        if moment.is_whole_state:
            self._time, self._readers_end = moment.time or 0, -1
            self._acl_records = {table: {} for table in ACL_TABLES}
            self._unread = {}
        written, doubtful = [], []
        for version in moment.versions:
            place = version.table, version.key
            if version.table in ACL_TABLES:
                self._store_acl_object(version)
                doubtful += [place] if version.may_hide_others else []
            elif version.table in _NOUNS:
                self._store_content(version)
                written.append(place)
        earlier_sources = self._sources
        new_readers = self._update_readers()
        self._read(written, self._readers.values())
        while new_readers or (new_readers := self._update_readers()):
            self._read(list(self._unread), new_readers)
            new_readers = []
        for place in doubtful:
            if name := self._sources.get(place) or earlier_sources.get(place):
                self.unknown.add(name)

    def _store_acl_object(self, version: Version) -> None:
        records = self._acl_records[version.table]
        if version.record is None:
            records.pop(version.key, None)
        else:
            records[version.key] = version.record
        if version.table != TOKENS or version.key[0] in self._held:
            self._readers_end = -1

    def _store_content(self, version: Version) -> None:
        """Store a version until somebody can read it. Those of a job stay readable until the job is purged."""
        if version.record is None or version.table == "variables":
            self._unread.pop((version.table, version.key), None)
        if version.record is not None:
            self._unread.setdefault((version.table, version.key), []).append(version.record)
        elif version.table == "jobs":
            self._unread.pop(("job_submissions", version.key), None)

    # -- what the holder can read

    def _read(self, places: Iterable[tuple[str, Key]], readers: Collection[_Reader]) -> None:
        for table, key in places:
            if (table, key) in self._unread:
                who = next(filter(None, (reader.who_reads(table, key) for reader in readers)), "")
                for record in self._unread.pop((table, key)) if who else ():
                    self._read_version(table, key, record, who)

    def _read_version(self, table: str, key: Key, record: Buffer, who: str) -> None:
        if table == "jobs":
            job = self._fields.add(key, record)
            if job is None:
                return
            self.jobs.setdefault(job, f"{who} could read it")
        else:
            if table == "variables":
                self.variables.setdefault(key, f"{who} could read it")
            digest = sha256(record).digest()
            if digest in self._searched or record == EMPTY_MAP:
                return
            self._searched.add(digest)
        accessors = self._history.search.accessors_in(table, record)
        if accessors is None:
            self.undecrypted.add(key)
        for accessor in accessors or ():
            if accessor not in self._held:
                self._held[accessor] = f"{who} could read its secret in the {_NOUNS[table]} {key_text(key)}"
                self._readers_end = -1

    # -- the holder's permissions

    def _update_readers(self) -> list[_Reader]:
        """Find the readers again if they may have changed, and return those that are new."""
        if self._time <= self._readers_end:
            return []
        earlier = self._readers
        self._readers, self._sources, self._readers_end = {}, {}, math.inf
        pending = [(policies, owner, False) for policies, owner in self._usable_tokens()]
        workloads = self._workload_policies() if pending else {}
        for policies, owner, is_task in pending:  # It grows.
            rules = frozenset(self._rules_of(policies))
            if rules in self._readers:
                continue
            reader = self._readers[rules] = _Reader(self._combined(rules), owner, is_task=is_task)
            if reader.acl.allow_operator("snapshot-save"):
                self.everything = self.everything or f"{reader.name} could save a snapshot"
            for namespace in list(filter(reader.controls, workloads)):
                pending += [(names, owner, True) for names in workloads.pop(namespace)]
        return [reader for rules, reader in self._readers.items() if rules not in earlier]

    def _usable_tokens(self) -> Iterator[tuple[set[str], str]]:
        """Yield the policies of each client token that the holder can use now, with the words for the token."""
        for accessor, origin in self._held.items():
            token = decode_record(self._acl_records[TOKENS].get((accessor,), EMPTY_MAP), TOKENS, Token)
            if not token.AccessorID or token.is_expired(self._time):
                continue
            self._readers_end = min(self._readers_end, token.expires_at or math.inf)
            name = self._add_source(TOKENS, accessor, token.Name or accessor[:8])
            owner = f'the exposed token "{name}"' if origin else _LEAKED
            if origin:
                self.tokens.setdefault(accessor, (name, origin))
            if token.is_management:
                self.everything = self.everything or (f"{owner} is a management token" if origin else BY_MANAGEMENT)
                continue
            policies = set(token.Policies or ())
            for link in token.Roles or ():
                role = decode_record(self._acl_records[ROLES].get((link.ID,), EMPTY_MAP), ROLES, Role)
                self._add_source(ROLES, link.ID, role.Name)
                policies |= role.policy_names
            yield policies, owner

    def _workload_policies(self) -> dict[str, list[set[str]]]:
        """Return the policies of each workload that a policy names, by namespace. A task has those of its job too."""
        attached = defaultdict(set)
        for (name,), record in self._acl_records[POLICIES].items():
            if workload := tuple(takewhile(bool, astuple((decoded(record, Policy) or Policy()).workload))):
                attached[workload].add(name)
        by_namespace = defaultdict(list)
        for workload in attached:
            owners = (workload[: length + 1] for length in range(len(workload)))
            by_namespace[workload[0]].append({name for owner in owners for name in attached.get(owner, ())})
        return by_namespace

    def _rules_of(self, policies: Iterable[str]) -> Iterator[str]:
        """Yield the rules of the policies that exist. A server may understand those that snapkit can't parse."""
        for name in policies:
            self._add_source(POLICIES, name, name)
            policy = decoded(self._acl_records[POLICIES].get((name,), EMPTY_MAP), Policy)
            if policy is None or isinstance(parse_or_error(policy.Rules), RulesError):
                self.unknown.add(self._sources[POLICIES, (name,)])
            else:
                yield policy.Rules

    def _add_source(self, table: str, id: str, name: str) -> str:
        """Note that the holder's permissions depend on an object, and return its name with credentials masked."""
        name = mask_credentials(name, self._history.mask)
        self._sources[table, (id,)] = f"{_ACL_NOUNS[table]} {name}"
        return name


def _combine_rules(rules: frozenset[str]) -> Acl:
    parsed = map(parse_or_error, sorted(rules))
    return Acl(each for each in parsed if not isinstance(each, RulesError))
