"""Lists the files of an allocation."""

from __future__ import annotations

from urllib.parse import quote

from snapkit._internal.model.responses import AllocFile
from snapkit.client.client import Client
from snapkit.client.typed_reads import incomplete_response, parse_response


def list_files(client: Client, allocation: str, directory: str) -> list[str]:
    """Return the names in a directory of an allocation, as `nomad alloc fs` does. No file is opened."""
    path = f"/v1/client/fs/ls/{quote(allocation, safe='')}"
    response = client._request("GET", path, {"path": directory})
    names = [file.Name for file in parse_response(client, path, response.value, list[AllocFile])]
    if not all(names):  # Callers would conclude that a file is missing.
        raise incomplete_response(client, path, "the name of a file")
    return names
