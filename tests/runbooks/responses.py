"""Gives a client responses that no Nomad release sends."""

from dataclasses import replace

from snapkit import Client
from snapkit.client.client import ApiResponse
from tests.support.ports import closed_address


def responding(responses):
    """Return a client that sends nothing. It gets the JSON for a path from `responses`, and else null."""
    client = Client(closed_address())
    client._request = lambda _method, path, *_, **__: ApiResponse(responses.get(path), None, None)
    return client


def alter(monkeypatch, path, change):
    """Pass the JSON of each response for a path through a function."""
    request = Client._request

    def altered(client, method, requested, *others, **options):
        response = request(client, method, requested, *others, **options)
        return replace(response, value=change(response.value)) if requested == path else response

    monkeypatch.setattr(Client, "_request", altered)
