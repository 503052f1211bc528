"""Follows a leaked token through a cluster's history, to all that its holder could read.

The holder has the leaked token, and from then on each token whose secret is in a job, a job file or a variable that the
holder could read. A token counts while it exists and has not expired, with the permissions of that moment. So does the
workload identity of each task that the holder controls. Nothing shows when the token leaked, so all history counts.

Source: Nomad's nomad/auth/auth.go, and the checks in its endpoints.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Iterator
from functools import cache
from hashlib import sha256
from itertools import chain, takewhile

from msgspec.structs import astuple

from snapkit._internal.display.text import key_text
from snapkit._internal.model.acl import Policy, Role, Token
from snapkit._internal.model.decoding import decode_record, decoded
from snapkit._internal.model.policy_parser import RulesError
from snapkit._internal.schema.codec import EMPTY_MAP, Buffer, pack, pick
from snapkit._internal.schema.credentials import mask_credentials
from snapkit.analysis.access.acl import Acl
from snapkit.analysis.access.holder_permissions import OWN_VARIABLES, parse_or_error
from snapkit.analysis.access.job_fields import JobFields
from snapkit.analysis.access.operator_releases import grants_late_capabilities
from snapkit.analysis.access.secret_history import ACL_TABLES, POLICIES, ROLES, TOKENS, Moment, SecretHistory, Version
from snapkit.analysis.records.packed import Key, index_of

BY_MANAGEMENT = "a management token can read it"
_LEAKED = "the leaked token"
#: With one of these, a token can run code in a task or read its files, and so gets what the task's identity can read.
_TASK_ACCESS = ("submit-job", "register-job", "alloc-exec", "read-fs", "read-logs")
_NOUNS = {"variables": "variable", "jobs": "job", "job_submissions": "job file of"}
_ACL_NOUNS = {TOKENS: "token", ROLES: "role", POLICIES: "policy"}
#: With `list-jobs`, a token reads these fields of a job's current version.
_LISTED_FIELDS = dict.fromkeys(("Namespace", "ID", "ParentID", "Meta"))


class _Reader:
    """A token of the holder, or the identity of a task that such a token controls."""

    def __init__(self, acl: Acl, owner: str, *, is_task: bool) -> None:
        """`owner` has the words for that token."""
        self.acl = acl
        self.owner = owner
        self._task = f"a task that {owner} controls"
        self.name = self._task if is_task else owner
        self.controls = cache(lambda namespace: any(acl.allow_namespace(namespace, each) for each in _TASK_ACCESS))
        self._reads_jobs = cache(lambda namespace: acl.allow_namespace(namespace, "read-job"))
        self.lists_jobs = cache(lambda namespace: acl.allow_namespace(namespace, "list-jobs"))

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
        gossip_key: The reason if the holder could list the servers' gossip keys; else "".
        tokens: The further tokens that the holder could use: accessor ID -> the name, and the reason.
        variables: The key of each variable -> the reason.
        jobs: The same for jobs. The readable versions are added to `fields`.
        undecrypted: The readable variables with a version that could not be searched for tokens.
        unknown: The tokens, roles and policies of the holder that may have had permissions which nothing shows.
    """

    def __init__(self, history: SecretHistory, leaked: Collection[str], fields: JobFields) -> None:
        self.everything = ""
        self.gossip_key = ""
        self.tokens: dict[str, tuple[str, str]] = {}
        self.variables: dict[Key, str] = {}
        self.jobs: dict[Key, str] = {}
        self.undecrypted: set[Key] = set()
        self.unknown: set[str] = set()
        self._history = history
        self._fields = fields
        self._held = dict.fromkeys(leaked, "")  # accessor ID -> where the secret was. It may be of no use
        self._searched: set[bytes] = set()  # digests of records
        self._reader = cache(_new_reader)
        # The state at the current moment:
        self._time = 0
        self._acl_records: dict[str, dict[Key, Buffer]] = {table: {} for table in ACL_TABLES}
        self._unread: dict[tuple[str, Key], list[Buffer]] = {}  # the versions of each variable, job and job file
        self._unlisted: dict[Key, Buffer] = {}  # the current version of each job, until somebody can list it
        #: The workload of each attached policy, by namespace, job and name. The job "" stands for a whole namespace.
        self._attached: dict[str, dict[str, dict[str, tuple[str, ...]]]] = {}
        self._readers: dict[tuple[str, ...], list[_Reader]] = {}  # by namespace and job. The tokens have the key ()
        self._owners: dict[str, str] = {}  # the namespaces of `_attached` -> the token that controls their tasks, or ""
        self._sources: dict[tuple[str, Key], str] = {}  # the ACL objects behind the readers, with their names
        self._token_sources: set[tuple[str, Key]] = set()  # those behind the tokens
        self._readers_end: float = 0  # the time after which all readers must be found again
        self._stale_jobs: set[tuple[str, str]] = set()  # the jobs whose readers must be found again
        self._follow_moments()

    def _follow_moments(self) -> None:
        """Advance to the end. An upgrade that lets policies save snapshots can directly follow the last old state."""
        releases = self._history.releases()
        old = [state for _, state in takewhile(lambda each: grants_late_capabilities(each[0]) is False, releases)]
        discarded = (grants_late_capabilities(each.meta.version_range) for each in self._history.discarded)
        self._policies_save = not old or any(each is not False for each in discarded)
        for moment in self._history.moments():
            self._advance(moment)
            if 0 < len(old) < len(releases) and moment.snapshot is old[-1]:
                self._policies_save = True
                for reader in self._all_readers():
                    self._note_snapshot_access(reader)

    def _advance(self, moment: Moment) -> None:
        self._time = max(self._time, moment.time or 0)
        if moment.is_whole_state:
            self._time, self._readers_end = moment.time or 0, -1
            self._acl_records = {table: {} for table in ACL_TABLES}
            self._unread, self._unlisted, self._attached = {}, {}, {}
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
        self._read(written, self._all_readers() if written else ())
        while new_readers or (new_readers := self._update_readers()):
            self._read(list(self._unread), new_readers)
            new_readers = []
        for place in doubtful:
            if name := self._sources.get(place) or earlier_sources.get(place):
                self.unknown.add(name)

    def _store_acl_object(self, version: Version) -> None:
        records = self._acl_records[version.table]
        previous = records.pop(version.key, None)
        if version.record is not None:
            records[version.key] = version.record
        name = str(version.key[0])
        if (version.table, version.key) in self._token_sources or (version.table == TOKENS and name in self._held):
            self._readers_end = -1
        if version.table != POLICIES:
            return
        if workload := _workload_of(previous):
            del self._policies_of_job(workload)[name]
        if workload := _workload_of(version.record):
            self._policies_of_job(workload)[name] = workload

    def _policies_of_job(self, workload: tuple[str, ...]) -> dict[str, tuple[str, ...]]:
        """Return the policies of a workload's job in order to change them, and note whose readers that outdates."""
        namespace, job, *_ = *workload, ""
        if job and namespace in self._owners:
            self._stale_jobs.add((namespace, job))
        else:
            self._readers_end = -1
        return self._attached.setdefault(namespace, {}).setdefault(job, {})

    def _store_content(self, version: Version) -> None:
        """Store a version until somebody can read it. Those of a job stay readable until the job is purged."""
        if version.record is None or version.table == "variables":
            self._unread.pop((version.table, version.key), None)
        if version.record is not None:
            self._unread.setdefault((version.table, version.key), []).append(version.record)
        elif version.table == "jobs":
            self._unread.pop(("job_submissions", version.key), None)
        if version.table == "jobs":
            known = self._unlisted.pop(version.key, EMPTY_MAP)
            if version.record is not None:
                self._unlisted[version.key] = max(version.record, known, key=_job_modify_index)

    # -- what the holder can read

    def _read(self, places: Iterable[tuple[str, Key]], readers: Collection[_Reader]) -> None:
        for table, key in places:
            if (table, key) in self._unread:
                who = next(filter(None, (reader.who_reads(table, key) for reader in readers)), "")
                for record in self._unread.pop((table, key)) if who else ():
                    self._read_version(table, key, record, who)
                is_unlisted = not who and table == "jobs" and key in self._unlisted
                if is_unlisted and (who := next((each.name for each in readers if each.lists_jobs(key[0])), "")):
                    self._read_version(table, key, pack(pick(self._unlisted.pop(key), _LISTED_FIELDS)), who)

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

    def _all_readers(self) -> Collection[_Reader]:
        return dict.fromkeys(chain.from_iterable(self._readers.values()))

    def _update_readers(self) -> list[_Reader]:
        """Find the readers again that may have changed, and return those that are new."""
        new: list[_Reader] = []
        while self._stale_jobs and self._time <= self._readers_end:
            namespace, job = self._stale_jobs.pop()
            if self._owners[namespace]:
                before = self._readers.get((namespace, job), [])
                after = self._task_readers(namespace, job)
                if self._controlled(before) != self._controlled(after):
                    self._readers_end = -1
                    break
                self._readers[namespace, job] = after
                new += [reader for reader in after if reader not in before]
        if self._time > self._readers_end:
            earlier = set(self._all_readers()).difference(new)
            self._find_all_readers()
            new = [reader for reader in self._all_readers() if reader not in earlier]
        for reader in new:
            if reader.acl.allow_agent("write"):
                self.gossip_key = self.gossip_key or f"{reader.name} could list it"
            self._note_snapshot_access(reader)
        return new

    def _note_snapshot_access(self, reader: _Reader) -> None:
        if self._policies_save and reader.acl.allow_operator("snapshot-save"):
            self.everything = self.everything or f"{reader.name} could save a snapshot"

    def _find_all_readers(self) -> None:
        self._sources, self._stale_jobs, self._readers_end = {}, set(), math.inf
        pending = [self._reader(self._rules_of(policies), owner, False) for policies, owner in self._usable_tokens()]
        self._readers = {(): list(pending)}
        self._token_sources = set(self._sources)
        self._owners = dict.fromkeys(self._attached, "")
        for reader in pending:  # It grows.
            for namespace in [name for name, owner in self._owners.items() if not owner and reader.controls(name)]:
                self._owners[namespace] = reader.owner
                for job in self._attached[namespace]:
                    self._readers[namespace, job] = self._task_readers(namespace, job)
                    pending += self._readers[namespace, job]

    def _task_readers(self, namespace: str, job: str) -> list[_Reader]:
        """Return a reader for each workload of a job that a policy names. A task has the policies of its job too."""
        jobs = self._attached[namespace]
        readers = []
        for workload in dict.fromkeys(jobs[job].values()):
            attached = (jobs.get("", {}) | jobs[job]).items()
            policies = [name for name, owner in attached if workload[: len(owner)] == owner]
            readers.append(self._reader(self._rules_of(policies), self._owners[namespace], True))
        return readers

    def _controlled(self, readers: Collection[_Reader]) -> set[str]:
        return {namespace for namespace in self._owners if any(reader.controls(namespace) for reader in readers)}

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

    def _rules_of(self, policies: Iterable[str]) -> frozenset[str]:
        """Return the rules of the policies that exist. A server may understand those that snapkit can't parse."""
        rules = set()
        for name in policies:
            self._add_source(POLICIES, name, name)
            policy = decoded(self._acl_records[POLICIES].get((name,), EMPTY_MAP), Policy)
            if policy is None or isinstance(parse_or_error(policy.Rules), RulesError):
                self.unknown.add(self._sources[POLICIES, (name,)])
            else:
                rules.add(policy.Rules)
        return frozenset(rules)

    def _add_source(self, table: str, id: str, name: str) -> str:
        """Note that the holder's permissions depend on an object, and return its name with credentials masked."""
        name = mask_credentials(name, self._history.mask)
        self._sources[table, (id,)] = f"{_ACL_NOUNS[table]} {name}"
        return name


def _new_reader(rules: frozenset[str], owner: str, is_task: bool) -> _Reader:
    parsed = map(parse_or_error, sorted(rules))
    return _Reader(Acl(each for each in parsed if not isinstance(each, RulesError)), owner, is_task=is_task)


def _workload_of(policy: Buffer | None) -> tuple[str, ...]:
    """Return the namespace, job, group and task to which a policy is attached, as far as it names them."""
    return tuple(takewhile(bool, astuple((decoded(policy or EMPTY_MAP, Policy) or Policy()).workload)))


def _job_modify_index(job: Buffer) -> int:
    return index_of(job, "JobModifyIndex")
