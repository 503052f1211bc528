"""The keyring: only the right key decrypts a variable, altered data is refused, and each root key has a status."""

from __future__ import annotations

import base64
import itertools
import json
import random
import re
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pandas as pd
import pytest
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

import snapkit
from snapkit.errors import SnapshotError, SourceError
from snapkit.snapshot.edit import edited
from snapkit.snapshot.key_uses import key_uses
from snapkit.snapshot.keyring import ExternalKeyError, Keyring, MissingKeyError
from snapkit.snapshot.wrapped_root_keys import AlteredError, KeyringError, WrongKeyError, intact_key_in_file
from tests.conftest import ARCHIVES, DATA, ORACLES, path_of
from tests.support import samples

pytestmark = pytest.mark.runs("always")

Open = Callable[..., snapkit.Snapshot]

IN_ARCHIVE = ["v2.0.5/monday", "v2.0.5/tuesday", "v2.0.5/wednesday", "v2.0.5/thursday", "v2.0.5/friday"]
IN_KEYSTORE = ["v1.4.14/monday", "v1.4.14/tuesday", "v1.8.4/monday", "v1.8.4/tuesday"]


def known_items(archive: str) -> dict[tuple[str, str, int], Any]:
    """Return the variables that the live cluster had on Monday, by namespace, path and index."""
    data = json.loads((ORACLES / archive.partition("/")[0] / "variables.json").read_text(encoding="utf-8"))
    return {(v["Namespace"], v["Path"], v["ModifyIndex"]): v["Items"] for v in data}


def keystore(archive: str) -> Path | None:
    return DATA / archive.partition("/")[0] / "keystore" if archive in IN_KEYSTORE else None


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("archive", IN_ARCHIVE + IN_KEYSTORE)
def test_unlock_returns_the_variables_of_the_live_cluster(archive: str, open_: Open) -> None:
    snap = open_(path_of(archive))
    found = snap.unlock(keystore(archive))
    assert list(found.columns) == ["Items", "Note"]
    assert set(found.Note) == {""}
    assert found.index.equals(snap.variables.index)
    assert all(isinstance(items, dict) and items for items in found.Items)
    known = known_items(archive)
    indexes: dict[Any, int] = snap.variables.ModifyIndex.to_dict()
    items: dict[Any, Any] = found.Items.to_dict()
    at = {(*key, index): items[key] for key, index in indexes.items()}
    same = known.keys() & at.keys()
    assert len(same) >= (len(known) if archive.endswith("monday") else 1)
    assert {key: at[key] for key in same} == {key: known[key] for key in same}


@pytest.mark.runs("ci")
@pytest.mark.parametrize("archive", IN_KEYSTORE)
def test_a_missing_keystore_is_an_error_that_names_the_key(archive: str, open_: Open, tmp_path: Path) -> None:
    snap = open_(path_of(archive))
    key_id = snap.variables.KeyID.iloc[0]
    for folder in (None, tmp_path, str(tmp_path)):
        with pytest.raises(MissingKeyError) as caught:
            snap.unlock(folder)
        assert caught.value.place == f"root key {key_id}"
        assert "keystore" in caught.value.advice
    with pytest.raises(MissingKeyError):
        snap.unlock(DATA / ("v1.8.4" if "1.4" in archive else "v1.4.14") / "keystore")


@pytest.mark.parametrize("archive", ["v0.12.12/monday"])
def test_a_state_without_variables_gives_an_empty_table(archive: str, open_: Open) -> None:
    found = open_(path_of(archive)).unlock()
    assert len(found) == 0
    assert list(found.index.names) == ["Namespace", "Path"]


def changed(archive: str, table: str, change: Callable[[dict[bytes, Any]], Any]) -> bytes:
    """Return the state of an archive with all records of one table changed."""
    with snapkit.open(path_of(archive)) as snap:
        return b"".join(edited(snap, {table: lambda record: (change(record), True)[1]}))


def flip_bit(data: bytes, at: int = -1) -> bytes:
    return data[:at] + bytes([data[at] ^ 1]) + (data[at + 1 :] if at != -1 else b"")


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("table", "change", "kind", "place"),
    [
        ("variables", lambda r: r.update({b"Data": flip_bit(r[b"Data"])}), AlteredError, "variable "),
        ("variables", lambda r: r.update({b"Data": flip_bit(r[b"Data"], 0)}), AlteredError, "variable "),
        ("variables", lambda r: r.update({b"Data": r[b"Data"][:5]}), AlteredError, "variable "),
        ("variables", lambda r: r.update({b"Data": b""}), AlteredError, "variable "),
        ("variables", lambda r: r.update({b"Data": None}), AlteredError, "variable "),
        ("variables", lambda r: r.pop(b"Data"), AlteredError, "variable "),
        ("variables", lambda r: r.update({b"KeyID": b"other"}), MissingKeyError, "root key other"),
        ("variables", lambda r: r.update({b"KeyID": None}), MissingKeyError, "root key "),
        ("root_keys", lambda r: r.update({b"WrappedKeys": None}), MissingKeyError, "root key "),
        ("root_keys", lambda r: r.update({b"WrappedKeys": []}), MissingKeyError, "root key "),
        ("root_keys", lambda r: r.update({b"WrappedKeys": 5}), KeyringError, "root key "),
        ("root_keys", lambda r: r.update({b"WrappedKeys": [5]}), KeyringError, "root key "),
        ("root_keys", lambda r: r[b"WrappedKeys"][0].pop(b"Provider"), KeyringError, "root key "),
        (
            "root_keys",
            lambda r: r[b"WrappedKeys"][0].update({b"KeyEncryptionKey": bytes(32)}),
            WrongKeyError,
            "root key ",
        ),
        (
            "root_keys",
            lambda r: r[b"WrappedKeys"][0].update({b"KeyEncryptionKey": b"short"}),
            WrongKeyError,
            "root key ",
        ),
        ("root_keys", lambda r: r[b"WrappedKeys"][0].update({b"Provider": b"awskms"}), ExternalKeyError, "root key "),
    ],
)
def test_altered_keys_and_variables_are_named(
    table: str, change: Callable[[dict[bytes, Any]], Any], kind: type[SnapshotError], place: str, open_: Open
) -> None:
    snap = open_(changed("v2.0.5/monday", table, change))
    with pytest.raises(kind) as caught:
        snap.unlock()
    assert type(caught.value) is kind
    assert caught.value.place.startswith(place)
    assert caught.value.advice
    assert "battery staple" not in str(caught.value)


ONE = b"nomad/jobs/web"  # the path of one of several variables


@pytest.mark.runs("ci")
@pytest.mark.parametrize(
    ("change", "words"),
    [
        (lambda r: r.update({b"KeyID": b"other"}), "root key other: The key is neither in the snapshot nor"),
        (lambda r: r.update({b"Data": flip_bit(r[b"Data"])}), "variable shop/nomad/jobs/web: The variable was altered"),
    ],
)
def test_one_variable_that_can_not_be_decrypted_does_not_hide_the_others(
    change: Callable[[dict[bytes, Any]], Any], words: str, open_: Open
) -> None:
    state = changed("v2.0.5/monday", "variables", lambda r: change(r) if r[b"Path"] == ONE else None)
    found, before = open_(state).unlock(), open_(path_of("v2.0.5/monday")).unlock()
    (locked,) = found.index[found.Items.isna()]
    assert locked == ("shop", "nomad/jobs/web")
    assert found.Note[locked].startswith(words)
    assert found.drop(index=[locked]).equals(before.drop(index=[locked]))


def test_one_damaged_root_key_does_not_hide_the_others(sealed: Sealed) -> None:
    (wrapped,) = sealed.root_keys.WrappedKeys.iloc[0]
    records = [{"KeyID": "damaged", "WrappedKeys": [5]}, {"KeyID": sealed.key_id, "WrappedKeys": [wrapped]}]
    keyring = Keyring(lambda *_, **__: records)
    assert keyring.key(sealed.key_id) == Keyring(sealed.objects).key(sealed.key_id)
    assert keyring.material("damaged") == "damaged"
    with pytest.raises(KeyringError, match="not in Nomad's format"):
        keyring.key("damaged")


@pytest.mark.runs("ci")
def test_the_keystore_in_a_data_directory_is_read_with_its_state(open_: Open, tmp_path: Path) -> None:
    shutil.copytree(DATA / "v1.8.4" / "raft-snapshots", tmp_path / "server" / "raft" / "snapshots")
    with pytest.raises(MissingKeyError):
        open_(tmp_path).unlock()
    shutil.copytree(DATA / "v1.8.4" / "keystore", tmp_path / "server" / "keystore")
    found = open_(tmp_path)
    assert found.unlock().equals(found.unlock(DATA / "v1.8.4" / "keystore"))
    assert set(found.keyring().Material) == {"here"}
    (tmp_path / "server" / "keystore" / "torn.nks.json").write_text("{")
    with pytest.raises(MissingKeyError):
        open_(tmp_path).unlock()


def test_a_variable_is_bound_to_the_id_of_its_key(open_: Open) -> None:
    """The key's ID is authenticated with the data."""
    snap = open_(path_of("v2.0.5/monday"))
    keyring = Keyring(snap.objects)
    rows: dict[Any, Any] = snap.variables.to_dict("index")
    (namespace, path), row = next(iter(rows.items()))
    assert keyring.open_variable(namespace, path, row["KeyID"], row["Data"])
    key = keyring.key(row["KeyID"])
    keyring._decrypted["another"] = key
    with pytest.raises(AlteredError):
        keyring.open_variable(namespace, path, "another", row["Data"])


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    "content",
    [
        b"",
        b"{",
        b"[]",
        b"5",
        b"null",
        b"{}",
        b'{"DEK": "!"}',
        b'{"DEK": 5}',
        b"\xff",
        b"[" * 100_000,
        b'{"WrappedDEK": 5}',
    ],
)
def test_an_invalid_keystore_file_is_named(content: bytes, open_: Open, tmp_path: Path) -> None:
    (tmp_path / "a.nks.json").write_bytes(content)
    with pytest.raises(KeyringError) as caught:
        open_(path_of("v1.8.4/monday")).unlock(tmp_path)
    assert "a.nks.json" in caught.value.place


@pytest.mark.runs("ci")
def test_other_files_in_a_keystore_are_ignored(open_: Open, tmp_path: Path) -> None:
    shutil.copytree(DATA / "v1.8.4" / "keystore", tmp_path / "keystore")
    (tmp_path / "keystore" / "README.txt").write_text("mine")
    snap = open_(path_of("v1.8.4/monday"))
    assert snap.unlock(tmp_path / "keystore").equals(snap.unlock(DATA / "v1.8.4" / "keystore"))


def test_keys_that_a_browser_renamed_are_named(open_: Open, tmp_path: Path) -> None:
    for file in (DATA / "v1.8.4" / "keystore").iterdir():
        shutil.copy(file, tmp_path / file.name.replace(".json", " (1).json"))
    with pytest.raises(MissingKeyError) as caught:
        open_(path_of("v1.8.4/monday")).unlock(tmp_path)
    assert "nks (1).json was ignored" in caught.value.advice


def test_an_altered_keystore_file_decrypts_nothing(open_: Open, tmp_path: Path) -> None:
    for path in (DATA / "v1.8.4" / "keystore").iterdir():
        document = json.loads(path.read_text())
        (tmp_path / path.name).write_text(json.dumps(document | {"KEK": base64.b64encode(bytes(32)).decode()}))
    with pytest.raises(WrongKeyError, match="One of them was altered or is from another cluster"):
        open_(path_of("v1.8.4/monday")).unlock(tmp_path)


def test_an_unreadable_keystore_is_an_error(open_: Open, tmp_path: Path) -> None:
    with pytest.raises(SourceError, match="can't be read"):
        open_(path_of("v1.8.4/monday")).unlock(tmp_path / "nowhere")


# -- altered data is always refused


class Sealed:
    """The parts of an archive that Keyring reads. Tests can change them."""

    def __init__(self, archive: str) -> None:
        with snapkit.open(path_of(archive)) as snap:
            self.variables = snap.table("variables", ["KeyID", "Data"])
            self.root_keys = snap.table("root_keys", ["WrappedKeys"], reveal=True)

    def objects(self, table: str, subset: Any, reveal: bool = False) -> list[dict[str, Any]]:
        return [{"KeyID": key_id, "WrappedKeys": keys} for key_id, keys in self.root_keys.WrappedKeys.items()]

    @property
    def key_id(self) -> str:
        return str(self.variables.KeyID.iloc[0])

    def with_key(self, **changes: Any) -> Sealed:
        """Return a copy with changes to its only root key."""
        (wrapped,) = self.root_keys.WrappedKeys.iloc[0]
        other = object.__new__(Sealed)
        other.variables = self.variables
        other.root_keys = pd.DataFrame({"WrappedKeys": [[{**wrapped, **changes}]]}, index=self.root_keys.index)
        return other


@pytest.fixture(scope="module")
def sealed() -> Sealed:
    return Sealed("v2.0.5/monday")


def bits(data: bytes) -> Iterator[bytes]:
    """Yield copies with one flipped bit: for each bit, or in long data for one bit of each byte."""
    chosen = random.Random(len(data))
    for at in range(len(data)):
        for bit in range(8) if len(data) < 1_000 else (chosen.randrange(8),):
            yield data[:at] + bytes([data[at] ^ 1 << bit]) + data[at + 1 :]


@pytest.mark.runs("ci")
def test_a_flipped_bit_anywhere_in_a_variable_is_refused(sealed: Sealed) -> None:
    keyring = Keyring(sealed.objects)
    rows: dict[Any, Any] = sealed.variables.to_dict("index")
    for (namespace, path), row in rows.items():
        assert keyring.open_variable(namespace, path, row["KeyID"], row["Data"])
        for altered in bits(row["Data"]):
            with pytest.raises(AlteredError):
                keyring.open_variable(namespace, path, row["KeyID"], altered)


@pytest.mark.runs("ci")
@pytest.mark.parametrize("name", ["WrappedDataEncryptionKey", "WrappedRSAKey", "KeyEncryptionKey"])
def test_a_flipped_bit_anywhere_in_a_wrapped_key_is_refused(name: str, sealed: Sealed) -> None:
    value = sealed.root_keys.WrappedKeys.iloc[0][0][name]
    text = value if isinstance(value, str) else value["ciphertext"]
    for altered in bits(base64.b64decode(text)):
        encoded = base64.b64encode(altered).decode()
        changed = encoded if isinstance(value, str) else value | {"ciphertext": encoded}
        with pytest.raises(WrongKeyError if name == "KeyEncryptionKey" else AlteredError):
            Keyring(sealed.with_key(**{name: changed}).objects).key(sealed.key_id)


#: Parts of a keystore file that nothing authenticates, and that no key depends on.
LOOSE = re.compile(
    rb'"(CreateTime|CreateIndex|ModifyIndex|PublishTime)":\d+'  # Only the time is used, and only to show it.
    rb'|"Provider":"[^"]*"'  # This is the provider's name. Its ID says which one it is.
    rb'|"key_i(nfo|d)"'
)


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("release", ["v1.4.14", "v1.8.4"])
def test_a_flipped_bit_anywhere_in_a_keystore_file_is_refused(release: str, tmp_path: Path) -> None:
    (original,) = (DATA / release / "keystore").iterdir()
    sealed = Sealed(f"{release}/monday")
    key, data = Keyring(sealed.objects, original.parent).key(sealed.key_id), original.read_bytes()
    loose = {place for found in LOOSE.finditer(data) for place in range(*found.span())}
    file = tmp_path / original.name
    refused = 0
    for altered in bits(data):
        file.write_bytes(altered)
        try:
            assert Keyring(sealed.objects, tmp_path).key(sealed.key_id) == key
        except KeyringError:
            refused += 1
            continue
        (place,) = (i for i, (a, b) in enumerate(zip(altered, data, strict=True)) if a != b)
        assert place in loose or data[place:].isspace(), f"byte {place}: {data[place - 20 : place + 20]!r}"
    assert refused > (len(data) - len(loose)) * 0.95


def test_the_unused_bits_of_base64_are_refused(tmp_path: Path) -> None:
    (original,) = (DATA / "v1.4.14" / "keystore").iterdir()
    text = original.read_text()
    kek = json.loads(text)["KEK"]
    assert kek.endswith("U=")
    (tmp_path / original.name).write_text(text.replace(kek, kek[:-2] + "V="))
    with pytest.raises(KeyringError, match="base64"):
        Keyring(Sealed("v1.4.14/monday").objects, tmp_path)


# -- where the material of a key is


def test_a_key_wrapped_by_an_external_kms_is_an_error_that_names_the_kms(sealed: Sealed) -> None:
    blob = {"ciphertext": base64.b64encode(b"sealed").decode(), "key_info": {"key_id": "arn:aws:kms:key/42"}}
    other = sealed.with_key(
        Provider="awskms", ProviderID="awskms.main", KeyEncryptionKey=None, WrappedDataEncryptionKey=blob
    )
    keyring = Keyring(other.objects)
    with pytest.raises(ExternalKeyError) as caught:
        keyring.key(sealed.key_id)
    assert caught.value.place == f"root key {sealed.key_id}"
    assert caught.value.message == "The key is wrapped by awskms."
    assert "'awskms.main' of the servers' keyring blocks" in caught.value.advice
    assert "'arn:aws:kms:key/42'" in caught.value.advice
    assert keyring.material(sealed.key_id) == "external"


def test_a_second_copy_in_a_kms_does_not_matter(sealed: Sealed) -> None:
    (wrapped,) = sealed.root_keys.WrappedKeys.iloc[0]
    transit = wrapped | {"Provider": "transit", "ProviderID": "transit", "KeyEncryptionKey": None}
    transit["WrappedDataEncryptionKey"] = {"ciphertext": "c2VhbGVk", "key_info": {"key_id": "1"}}
    for order in itertools.permutations([transit, wrapped]):
        other = sealed.with_key()
        other.root_keys = pd.DataFrame({"WrappedKeys": [list(order)]}, index=sealed.root_keys.index)
        assert Keyring(other.objects).key(sealed.key_id) == Keyring(sealed.objects).key(sealed.key_id)


@pytest.mark.parametrize("kek", [None, ""])
def test_a_wrapped_key_without_its_key_encryption_key_is_missing(kek: str | None, sealed: Sealed) -> None:
    """A 1.9 server writes such a record while other servers of its cluster are older."""
    keyring = Keyring(sealed.with_key(KeyEncryptionKey=kek).objects)
    with pytest.raises(MissingKeyError, match="keystore") as raised:
        keyring.key(sealed.key_id)
    assert raised.value.message == "The key encryption key that decrypts it is missing."
    assert raised.value.place == f"root key {sealed.key_id}, in the state"


def keystore_file(sealed: Sealed, folder: Path, name: str = "", **changes: Any) -> Path:
    """Write the key of a newer archive as a keystore file of 1.8."""
    (wrapped,) = sealed.root_keys.WrappedKeys.iloc[0]
    meta = {"KeyID": sealed.key_id, "Algorithm": "aes256-gcm", "CreateTime": 1, "State": "active"}
    document = {
        "Meta": meta,
        "Provider": "aead",
        "ProviderID": "aead",
        "WrappedDEK": wrapped["WrappedDataEncryptionKey"],
        "WrappedRSAKey": wrapped["WrappedRSAKey"],
        "KEK": wrapped["KeyEncryptionKey"],
    }
    folder.mkdir(exist_ok=True)
    path = folder / (name or f"{sealed.key_id}.aead.nks.json")
    path.write_text(json.dumps({k: v for k, v in (document | changes).items() if v is not None}))
    return folder


def test_a_keystore_decrypts_what_the_state_has_no_key_for(sealed: Sealed, tmp_path: Path) -> None:
    keystore = keystore_file(sealed, tmp_path)
    empty = sealed.with_key(KeyEncryptionKey=None)
    assert Keyring(empty.objects, keystore).key(sealed.key_id) == Keyring(sealed.objects).key(sealed.key_id)


@pytest.mark.parametrize("name", ["{}.nks.json", "{}.aead.nks.json"])
def test_both_name_formats_of_keystore_files_work(name: str, sealed: Sealed, tmp_path: Path) -> None:
    keystore_file(sealed, tmp_path, name.format(sealed.key_id))
    assert Keyring(sealed.with_key(KeyEncryptionKey=None).objects, tmp_path).material(sealed.key_id) == "here"


def test_the_1_7_name_of_the_signing_key_works(sealed: Sealed, tmp_path: Path) -> None:
    (wrapped,) = sealed.root_keys.WrappedKeys.iloc[0]
    old = {
        "DEK": wrapped["WrappedDataEncryptionKey"]["ciphertext"],
        "RSAKey": wrapped["WrappedRSAKey"]["ciphertext"],
        **dict.fromkeys(("WrappedDEK", "WrappedRSAKey", "Provider", "ProviderID")),
    }
    empty = sealed.with_key(KeyEncryptionKey=None)
    keystore_file(sealed, tmp_path, f"{sealed.key_id}.nks.json", **old)
    assert Keyring(empty.objects, tmp_path).material(sealed.key_id) == "here"
    keystore_file(sealed, tmp_path, f"{sealed.key_id}.nks.json", **old | {"RSAKey": old["DEK"][:-8] + "AAAAAAA="})
    assert Keyring(empty.objects, tmp_path).material(sealed.key_id) == "damaged"


def test_a_kms_with_its_own_name_in_a_keystore_is_named(sealed: Sealed, tmp_path: Path) -> None:
    changes = {"Provider": "main", "ProviderID": "transit.main", "KEK": None}
    keystore_file(sealed, tmp_path, f"{sealed.key_id}.transit.main.nks.json", **changes)
    keyring = Keyring(sealed.with_key(KeyEncryptionKey=None).objects, tmp_path)
    with pytest.raises(ExternalKeyError, match="Only transit"):
        keyring.key(sealed.key_id)


@pytest.mark.parametrize(
    "changes",
    [
        {"Meta": None},
        {"Meta": {"KeyID": "of another", "Algorithm": "aes256-gcm", "CreateTime": 1, "State": "active"}},
        {"Surplus": 1},
        {"ProviderID": 5},
        {"ProviderID": "transit"},
        {"KEK": "!"},
        {"WrappedDEK": None},
        {"WrappedDEK": {"ciphertext": "AAAA", "key_info": {"key_id": "another"}}},
        {"WrappedDEK": {"ciphertext": "AAAA", "key_info": 5}},
    ],
)
def test_a_keystore_file_that_nomad_would_not_write_is_refused(
    changes: dict[str, Any], sealed: Sealed, tmp_path: Path
) -> None:
    keystore_file(sealed, tmp_path, **changes)
    with pytest.raises(KeyringError) as caught:
        Keyring(sealed.objects, tmp_path)
    assert f"{sealed.key_id}.aead.nks.json" in caught.value.place
    assert caught.value.advice


def test_two_different_copies_of_a_key_are_refused(sealed: Sealed, tmp_path: Path) -> None:
    nonce, kek = bytes(12), bytes(32)
    other = base64.b64encode(nonce + AESGCM(kek).encrypt(nonce, bytes(32), None)).decode()
    changes: dict[str, Any] = {"WrappedDEK": {"ciphertext": other}, "WrappedRSAKey": None}
    changes["KEK"] = base64.b64encode(kek).decode()
    keyring = Keyring(sealed.objects, keystore_file(sealed, tmp_path, **changes))
    with pytest.raises(WrongKeyError) as caught:
        keyring.key(sealed.key_id)
    assert caught.value.message == "The two copies of the key differ."


@pytest.mark.parametrize("plain", [b"5", b"[]", b'{"a": 5}', b"{", b"\xff", b"[" * 100_000])
def test_a_variable_that_decrypts_to_invalid_items_is_an_error(plain: bytes, sealed: Sealed) -> None:
    keyring, nonce = Keyring(sealed.objects), bytes(12)
    data = nonce + AESGCM(keyring.key(sealed.key_id)).encrypt(nonce, plain, sealed.key_id.encode())
    with pytest.raises(KeyringError, match="The variable decrypts, but"):
        keyring.open_variable("n", "p", sealed.key_id, data)


def test_repr_shows_no_key(sealed: Sealed) -> None:
    keyring = Keyring(sealed.objects)
    key = keyring.key(sealed.key_id)
    (wrapped,) = keyring.wrapped[sealed.key_id]
    shown = repr(keyring) + repr(wrapped) + str(wrapped)
    assert sealed.key_id in shown
    for secret in (key, wrapped.kek, wrapped.wrapped):
        assert repr(secret)[2:-1] not in shown
        assert base64.b64encode(secret).decode() not in shown


# -- the status of root keys

DTYPES = {
    "State": "str",
    "CreateTime": "datetime64[ns, UTC]",
    "Age": "timedelta64[ns]",
    "Providers": "str",
    "Places": "str",
    "Material": "str",
    "Variables": "Int64",
    "Allocs": "Int64",
    "Nodes": "Int64",
    "Orphaned": "str",
}


def counted(snap: snapkit.Snapshot, table: str, name: str) -> dict[str, int]:
    """Count how often the objects of a table use each root key."""
    named = [str(o.get(name) or "") for o in snap.objects(table)]
    return {key: named.count(key) for key in set(named) - {""}}


@pytest.mark.runs("ci")
@pytest.mark.parametrize("archive", ARCHIVES)
def test_the_report_lists_each_key_and_its_uses(archive: str, open_: Open) -> None:
    snap = open_(path_of(archive))
    found = snap.keyring(keystore(archive))
    assert found.dtypes.astype(str).to_dict() == DTYPES
    assert (found.index.name, str(found.index.dtype), found.index.is_unique) == ("KeyID", "str", True)
    uses = {
        "Variables": counted(snap, "variables", "KeyID"),
        "Allocs": counted(snap, "allocs", "SigningKeyID"),
        "Nodes": counted(snap, "nodes", "IdentitySigningKeyID"),
    }
    stated = {o["KeyID"]: o["State"] for t in ("root_key_meta", "root_keys") for o in snap.objects(t)}
    assert set(found.index) == set(stated).union(*uses.values())
    for name, of_each in uses.items():
        assert found[name].to_dict() == {key: of_each.get(key, 0) for key in found.index}
    assert found.State.dropna().to_dict() == stated
    if archive.partition("/")[0] in ("v1.4.14", "v1.8.4", "v2.0.5"):
        (row,) = found.to_dict("records")
        place = "keystore" if archive in IN_KEYSTORE else "state"
        about = {"State": "active", "Providers": "aead", "Places": place, "Material": "here", "Orphaned": ""}
        assert row.items() >= about.items()
        assert snap.meta.created is not None
        assert row["Age"] == snap.meta.created - row["CreateTime"]


@pytest.mark.runs("ci")
def test_the_age_of_a_key_depends_on_the_given_time(open_: Open) -> None:
    snap = open_(path_of("v2.0.5/monday"))
    created = snap.keyring().CreateTime.iloc[0]
    assert list(snap.keyring(now=created + pd.Timedelta(days=400)).Age) == [pd.Timedelta(days=400)]


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("table", "change", "material", "orphaned"),
    [
        ("root_keys", lambda r: r.update({b"WrappedKeys": []}), "missing", "missing"),
        ("root_keys", lambda r: r[b"WrappedKeys"][0].update({b"KeyEncryptionKey": bytes(32)}), "damaged", "missing"),
        ("root_keys", lambda r: r[b"WrappedKeys"][0].update({b"Provider": b"awskms"}), "external", ""),
        ("root_keys", lambda r: r.update({b"State": b"inactive"}), "here", ""),
    ],
)
def test_the_report_shows_missing_keys(
    table: str, change: Callable[[dict[bytes, Any]], Any], material: str, orphaned: str, open_: Open
) -> None:
    found = open_(changed("v2.0.5/monday", table, change)).keyring()
    assert (list(found.Material), list(found.Orphaned)) == ([material], [orphaned])
    assert list(found.Variables) == [4]


@pytest.mark.runs("ci")
@pytest.mark.parametrize(
    ("state", "orphaned"),
    [(b"active", ""), (b"prepublished", ""), (b"inactive", "unused"), (b"rekeying", "unused"), (None, "unused")],
)
def test_an_unused_key_is_orphaned_unless_it_is_active_or_prepublished(
    state: bytes | None, orphaned: str, open_: Open
) -> None:
    def other(record: dict[bytes, Any]) -> bool:
        record[b"KeyID"] = b"0" * 36
        record[b"State"] = state
        for name in (b"WrappedDataEncryptionKey", b"WrappedRSAKey"):
            del record[b"WrappedKeys"][0][name][b"KeyInfo"]
        return True

    with snapkit.open(path_of("v2.0.5/monday")) as snap:
        data = b"".join(edited(snap, {"root_keys": other}))
        used = str(snap.variables.KeyID.iloc[0])
    found = open_(data).keyring()
    assert found.Orphaned.to_dict() == {"0" * 36: orphaned, used: "missing"}
    assert found.Material.to_dict() == {"0" * 36: "here", used: "missing"}
    assert found.Variables.to_dict() == {"0" * 36: 0, used: 4}
    assert found.Nodes.to_dict() == {"0" * 36: 0, used: 3}
    assert pd.isna(found.State[used])
    assert pd.isna(found.CreateTime[used])
    assert found.Age.isna().all(), "a bare state does not say when it was taken"


@pytest.mark.runs("ci")
def test_the_keystore_of_another_cluster_is_reported_as_unused(open_: Open) -> None:
    found = open_(path_of("v1.8.4/monday")).keyring(DATA / "v1.4.14" / "keystore")
    assert sorted(zip(found.Material, found.Orphaned, found.Places, strict=True)) == [
        ("here", "unused", "keystore"),
        ("missing", "missing", ""),
    ]


@pytest.mark.runs("ci")
def test_the_report_shows_no_key(open_: Open) -> None:
    snap = open_(path_of("v2.0.5/monday"))
    (wrapped,) = snap.get("root_keys", *snap.root_keys.index, reveal=True)["WrappedKeys"]
    shown = snap.keyring().to_string() + str(snap.keyring().to_dict())
    assert wrapped["KeyEncryptionKey"] not in shown
    assert wrapped["WrappedDataEncryptionKey"]["ciphertext"] not in shown


def test_a_damaged_key_file_is_not_called_intact(sealed: Sealed, tmp_path: Path) -> None:
    [file] = keystore_file(sealed, tmp_path, KEK=base64.b64encode(bytes(32)).decode()).iterdir()
    with pytest.raises(WrongKeyError):
        intact_key_in_file(file)


def test_a_key_is_needed_until_the_servers_and_the_client_have_ended_its_allocation(open_: Open) -> None:
    statuses = {"running": ("stop", "running"), "wanted": ("run", "complete"), "ended": ("stop", "complete")}
    allocs = [
        {"ID": key, "SigningKeyID": key, "DesiredStatus": desired, "ClientStatus": status}
        for key, (desired, status) in statuses.items()
    ]
    others = {"variables": [{"Path": "p", "KeyID": "variable"}], "nodes": [{"ID": "n", "IdentitySigningKeyID": "node"}]}
    snap = open_(samples.archive({"allocs": allocs, **others}))
    assert set(key_uses(snap)) == {
        "running",
        "wanted",
        "variable",
        "node",
    }


def test_the_damaged_key_of_one_server_does_not_hide_that_of_another(sealed: Sealed, tmp_path: Path) -> None:
    keystore_file(sealed, tmp_path / "server-1", KEK=base64.b64encode(bytes(32)).decode())
    keystore_file(sealed, tmp_path / "server-2")
    assert Keyring(sealed.with_key(KeyEncryptionKey=None).objects, tmp_path).material(sealed.key_id) == "here"
