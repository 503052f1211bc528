"""Calls Nomad's API without snapkit, and makes its objects comparable."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from typing import Any

import requests

from snapkit import Client
from tests.support.agents import RealServer

#: What a server gives a new object. This list is written by hand, so that it does not share a mistake of the schema.
NEW_EACH_TIME = {
    "CreateIndex", "ModifyIndex", "JobModifyIndex", "CreateTime", "ModifyTime", "SubmitTime", "Hash", "Status",
    "NomadTokenID", "AccessorID", "SecretID",
}  # fmt: skip


class Api:
    """Nomad's API and command, without snapkit."""

    def __init__(self, server: RealServer, token: str = "") -> None:
        self.server, self.token = server, token
        self.client = Client(server.address, token=token)

    def __call__(self, method: str, path: str, body: Any = None) -> Any:
        url, headers = f"{self.server.address}/v1/{path}", {"X-Nomad-Token": self.token}
        response = requests.request(method, url, json=body, headers=headers, timeout=60)
        if method == "GET" and response.status_code == 404:
            return None
        assert response.ok, (path, response.text)
        return response.json() if response.content else None

    def shell(self, command: str) -> str:
        environment = {"NOMAD_ADDR": self.server.address, "NOMAD_TOKEN": self.token}
        environment["PATH"] = f"{Path(self.server.nomad).parent}:{os.environ['PATH']}"
        folder = self.server.config.parent
        ran = subprocess.run(
            command, shell=True, env=environment, cwd=folder, capture_output=True, text=True, check=False
        )
        return ran.stdout + ran.stderr


def stable(value: Any) -> Any:
    """Return a response without indexes, times and UUIDs."""
    if isinstance(value, list):
        return [stable(item) for item in value]
    if not isinstance(value, dict):
        return value
    is_uuid = len(str(value.get("ID"))) == 36
    return {
        name: stable(item)
        for name, item in value.items()
        if name not in NEW_EACH_TIME and (name, is_uuid) != ("ID", True)
    }


def leaves(value: Any, path: tuple[Any, ...] = ()) -> dict[tuple[Any, ...], Any]:
    if not value or not isinstance(value, dict | list):
        return {path: value}
    items = value.items() if isinstance(value, dict) else enumerate(value)
    return {inner: leaf for name, item in items for inner, leaf in leaves(item, (*path, name)).items()}
