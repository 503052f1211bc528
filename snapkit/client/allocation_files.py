"""Lists the files of an allocation."""

from __future__ import annotations

from urllib.parse import quote

from snapkit.client.client import Client


def list_files(client: Client, allocation: str, directory: str) -> list[str]:
    """Return the names in a directory of an allocation, as `nomad alloc fs` does. No file is opened."""
    response = client._request("GET", f"/v1/client/fs/ls/{quote(allocation, safe='')}", {"path": directory})
    return [file["Name"] for file in response.value or ()]
