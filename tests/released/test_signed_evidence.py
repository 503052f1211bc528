"""`verify --sign-key` and `--public-key`, with which the first release signed evidence."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from pkgutil import resolve_name

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

from ..cli import run

HERE = Path(__file__).parent
pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")


@pytest.fixture(autouse=True)
def signed(tmp_path, monkeypatch):
    """Work with `evidence`, whose first entry 0.1.0-1 signed with the key `ours`, and whose second one is new."""
    monkeypatch.chdir(tmp_path)
    shutil.copytree(HERE / "0.1.0-2/stored/backups", "backups")
    shutil.copytree(HERE / "0.1.0-1/stored/signed-with-test-key", "evidence")
    for name, seed in {"ours": bytes(32), "other": bytes([1]) * 32}.items():
        key = Ed25519PrivateKey.from_private_bytes(seed)
        Path(f"{name}.pem").write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
        Path(f"{name}.pub").write_bytes(key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo))
    assert problems() == []
    assert add("--sign-key", "ours.pem").status == 0


def add(*options, evidence="evidence"):
    return run("verify", "backups/friday.snap", "--evidence", evidence, *options)


def problems(key="ours.pub", evidence="evidence"):
    ran = run("verify", "--evidence", evidence, "--check", "--public-key", key, "--json")
    kinds = [problem["kind"] for problem in json.loads(ran.out)["problems"]]
    assert ran.status == bool(kinds)
    return kinds


def test_old_and_new_entries_are_signed_by_the_key():
    assert problems() == []
    assert problems("other.pub") == ["signature-wrong"] * 3
    old = resolve_name("snapkit.state.findings.evidence")
    assert not old.check(folder="evidence", public_key="ours.pub")
    assert len(old.check("evidence", public_key="other.pub")) == 3
    assert old.newest("evidence").number == 2


def test_a_new_folder_is_created():
    assert add("--sign-key", "ours.pem", evidence="new").status == 0
    assert problems(evidence="new") == []


def test_an_unsigned_entry_is_found_also_after_a_signed_one():
    add()
    assert problems() == ["signature-missing", "head-altered"]
    add("--sign-key", "ours.pem")
    assert problems() == ["signature-missing"]


def test_removed_entries_are_found():
    add("--sign-key", "ours.pem")
    log = Path("evidence/evidence.jsonl")
    first, second, _ = log.read_bytes().splitlines(keepends=True)
    log.write_bytes(first + second)
    Path("evidence/evidence.jsonl.head").write_bytes(second)
    assert problems() == ["entry-missing"]
    log.unlink()
    assert "entry-missing" in problems()


@pytest.mark.parametrize(
    ("key", "message"), [("ours.pub", "not an unencrypted Ed25519PrivateKey"), ("no.pem", "no.pem")]
)
def test_a_wrong_key_file_adds_no_entry(key, message):
    ran = add("--sign-key", key)
    assert (ran.status, message in ran.err) == (2, True)
    assert len(Path("evidence/evidence.jsonl").read_bytes().splitlines()) == 2
