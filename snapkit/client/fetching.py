"""`fetch()`, which is `Client.save()` in one call."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Iterable

from snapkit._internal.parameters import normalize_arguments
from snapkit._internal.remedies import remedy
from snapkit._internal.urls import as_argument
from snapkit.archive.io.age_encryption import Recipient
from snapkit.archive.io.object_storage import describe, is_listable
from snapkit.client.client import SNAPSHOT, Client
from snapkit.errors import SourceError


@normalize_arguments
def fetch(
    path: str | os.PathLike[str] | None = None,
    *,
    address: str | None = None,
    token: str | None = None,
    stale: bool = False,
    overwrite: bool = False,
    encrypt_to: Recipient | Iterable[Recipient] = (),
    mode: int | None = None,
) -> str:
    """Download a snapshot from a cluster, verify its checksums, and return the path of the file.

    This calls `Client.save()`, and raises its errors.

    Args:
        path: The local file or directory to write. Default: the current directory. A URL is an error.
        address: The cluster. Default: NOMAD_ADDR. The other NOMAD_* variables apply too.
        token: The SecretID of an ACL token. Default: NOMAD_TOKEN.
        stale: Fetch the contacted server's local state. This works without a leader, and may miss recent writes.
        overwrite: Whether to replace an existing file.
        encrypt_to: Recipients for age: `age1…`, an SSH public key, or the path of a file with these.
        mode: The permissions of the file. Default: `0o600`.
    """
    require_local(os.fspath(path or "."))
    client = Client.from_env(address=address)
    if token is not None:
        client = client.with_token(token)
    return client.save(path, stale=stale, overwrite=overwrite, encrypt_to=encrypt_to, mode=mode).path


def require_local(destination: str) -> None:
    """Refuse an address. After the word "fetch", it looks like the source, but it would receive every token."""
    if re.fullmatch(rf"([\w.-]+|\[[\w:.%-]+\]):4646({SNAPSHOT})?/?", destination):
        destination = f"http://{destination}"
    if "://" not in destination:
        return
    url = describe(destination)
    if is_listable(destination.lower()):
        advice = remedy("read_or_save_url", word=shlex.quote(as_argument(url)))
    else:
        address = url.rstrip("/").removesuffix(SNAPSHOT)
        advice = remedy("fetch_from", url=address, word=shlex.quote(address))
    raise SourceError("The argument of fetch is the local file to write, and not the source.", "", advice)
