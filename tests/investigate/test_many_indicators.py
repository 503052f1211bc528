"""A list of indicators finds what each finds by itself, and shares the work on the variables."""

import json
import re

import pytest
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

import snapkit
from bench.made_state import SAMPLE, MadeState
from snapkit.snapshot import search_scan, search_variables
from snapkit.snapshot.keyring import Keyring
from tests.conftest import DATA

VALUES = ["Zq-Plain", "zq-\N{KELVIN SIGN}elvin", "Zq-Платёж", "zq-one\nzq-two", 'zq-"quoted"\\', "zq-\N{GRINNING FACE}"]
#: Texts, whether they are regular expressions, and whether to ignore case.
SEARCHES = [
    ([*VALUES[:3], "zq-plain", '"quoted"\\', "Платёж".encode(), b"\xf0\x9f\x98", "secretZq", "secret"], False, False),
    (["ZQ-PLAIN", "zq-kelvin", "ПЛАТЁЖ", b"ZQ-ONE", "secretzq", "SECRET"], False, True),
    (
        ["^Zq-P", "Plain$", "(?m)^zq-two", "(?<=Zq-)Пл", "Plain|elvin", "(?i:ZQ)-one", "^zq-.$", rb"zq-\xf0"],
        True,
        False,
    ),
    (["^zq-[п]л", r"\bKELVIN", "secret.*plain", r"zq-(?!one)\w+$"], True, True),
]


@pytest.fixture(scope="module")
def backups(tmp_path_factory):
    state = MadeState(1, 1)
    model = state.tables["variables"][0]
    state.tables["variables"].clear()
    with snapkit.open(SAMPLE) as sample:
        cipher = AESGCM(Keyring(sample.objects).key(model["KeyID"]))
    for number, value in enumerate(VALUES):
        nonce = number.to_bytes(12)
        data = nonce + cipher.encrypt(nonce, json.dumps({"secret": value}).encode(), model["KeyID"].encode())
        state.add("variables", model | {"Path": str(number), "Data": data})
    path = tmp_path_factory.mktemp("indicators") / "variables.snap"
    state.write(path)
    with snapkit.Backups(path) as opened:
        yield opened


def has_hit(text, value, regex, ignore_case):
    searched = value.encode() if isinstance(text, bytes) else value
    return re.search(text if regex else re.escape(text), searched, re.IGNORECASE if ignore_case else re.NOFLAG)


@pytest.mark.parametrize("scanned_bytes", [0, 1 << 30])
@pytest.mark.parametrize(("texts", "regex", "ignore_case"), SEARCHES)
def test_the_scan_loses_no_hit_in_a_variable(texts, regex, ignore_case, scanned_bytes, backups, monkeypatch):
    monkeypatch.setattr(search_scan, "MIN_SCANNED_BYTES", scanned_bytes)
    monkeypatch.setattr(search_scan, "GROUP", 4)
    monkeypatch.setattr(search_scan, "BATCH", 100)
    found = backups.search(texts, regex=regex, ignore_case=ignore_case)
    found = found[(found.Table == "variables") & found.Path.str.startswith("Items")]
    wanted = {
        (position, str(number))
        for position, text in enumerate(texts)
        for number, value in enumerate(VALUES)
        if any(has_hit(text, each, regex, ignore_case) for each in ("secret", value))
    }
    assert {(row.TextIndex, row.Key[1]) for row in found.itertuples()} == wanted != set()


@pytest.mark.parametrize("ignore_case", [False, True])
def test_a_list_finds_what_each_text_finds_in_records_and_in_a_log(ignore_case, monkeypatch):
    monkeypatch.setattr(search_scan, "MIN_SCANNED_BYTES", 0)
    monkeypatch.setattr(search_scan, "GROUP", 2)
    texts = ["stratum", "absent", "payments", "metrics-agent", "alice"]
    with snapkit.Backups(DATA / "who-did-it/*.snap") as series, snapkit.open_log(DATA / "who-did-it/server") as log:
        together = series.search(texts, ignore_case=ignore_case, log=log).set_index("TextIndex")
        for position, text in enumerate(texts):
            alone = series.search(text, ignore_case=ignore_case, log=log).drop(columns="TextIndex")
            assert together[together.index == position].values.tolist() == alone.values.tolist()
    assert set(together.index) >= {0, 3}


@pytest.mark.parametrize("options", [{}, {"ignore_case": True}, {"regex": True}])
def test_a_variable_is_decrypted_once_and_decoded_only_for_its_hits(options, backups, monkeypatch):
    calls = []

    def spy(owner, name):
        original = getattr(owner, name)
        monkeypatch.setattr(owner, name, lambda *args: calls.append(name) or original(*args))

    spy(Keyring, "open_variable")
    spy(search_variables, "_hits_in_items")
    assert len(backups.search([*(f"absent-{number}" for number in range(100)), "Zq-Plain"], **options)) == 1
    assert (calls.count("open_variable"), calls.count("_hits_in_items")) == (len(VALUES), 1)
