"""The search for known secrets, compared with a plain one."""

import random
import uuid

import pytest
import re2

from snapkit.investigate.redact import literals
from snapkit.investigate.redact.known_secrets import KnownSecrets


def plain_search(secrets, data):
    """Return the start and the end of each leftmost, longest match."""
    secrets = [secret.lower() for secret in secrets]
    data = data.lower()
    matches = []
    start = 0
    while start < len(data):
        length = max((len(secret) for secret in secrets if data.startswith(secret, start)), default=0)
        if length:
            matches.append((start, start + length))
        start += length or 1
    return matches


def spans(known, data):
    matches = known.find(data)
    for number, start, end in matches:
        assert known.values[number].lower() == data[start:end].lower()
    return [(start, end) for _, start, end in matches]


@pytest.mark.parametrize("heads_per_pattern", [1, 3, literals.HEADS_PER_PATTERN])
@pytest.mark.parametrize(
    "alphabet",
    [b"aAb", b"aaaaaaaaaaaaaaab", b"\0\n\\|.\xc9\xe9\xff", bytes(range(256))],
    ids=["letters", "runs", "special", "all"],
)
def test_matches_are_leftmost_and_longest(monkeypatch, alphabet, heads_per_pattern):
    monkeypatch.setattr(literals, "HEADS_PER_PATTERN", heads_per_pattern)
    rng = random.Random(heads_per_pattern)

    def pieces(source, count):
        """Return parts of one string, which therefore overlap and contain each other."""
        starts = rng.choices(range(12), k=count)
        return [source[start : start + rng.choice([1, 4, 7, 8, 9, 12, 63, 64, 65, 128, 140])] for start in starts]

    for _ in range(30):
        source = bytes(rng.choices(alphabet, k=160))
        secrets = pieces(source, rng.randrange(16))
        known = KnownSecrets(secrets)
        for _ in range(15):
            data = b"".join(pieces(source, rng.randrange(4)))
            assert spans(known, data) == plain_search(secrets, data)


def test_each_byte_value_in_a_common_prefix():
    for byte in range(256):
        secrets = [bytes([byte]) * 3 + ending for ending in (b"first", b"other")]
        assert spans(KnownSecrets(secrets), b"--".join([b"", *secrets])) == [(2, 10), (12, 20)]


def test_a_very_long_secret_wins_only_if_it_is_whole():
    secret = random.Random(1).randbytes(2_000_000)
    size = len(secret)
    known = KnownSecrets([secret, secret[:100]])
    assert spans(known, secret + secret[:-1]) == [(0, size), (size, size + 100)]


def test_a_uuid_is_found_in_uppercase_and_without_hyphens():
    token = b"13aaddc0-e947-5815-5349-e656f84a74c7"
    data = memoryview(token.upper() + token.replace(b"-", b""))
    assert KnownSecrets([token]).find(data) == [(0, 0, 36), (0, 36, 68)]


def test_200_000_secrets(capfd):
    rng = random.Random(1)
    known = KnownSecrets(str(uuid.UUID(bytes=rng.randbytes(16))).encode() for _ in range(200_000))
    matches = known.find(b" ".join(known.values[::1000]))
    assert [number for number, _, _ in matches] == list(range(0, 200_000, 1000))
    assert capfd.readouterr().err == ""


def test_re2_caches_no_secret():
    KnownSecrets([b"hunter22"])
    assert re2._Regexp._make.cache_info().currsize == 0


def test_a_failure_of_re2_shows_no_secret(monkeypatch, capfd):
    monkeypatch.setattr(literals, "_MAX_MEMORY", 100)
    with pytest.raises(re2.error) as raised:
        KnownSecrets([b"hunter22"])
    assert "hunter" not in str(raised.value)
    assert capfd.readouterr().err == ""
