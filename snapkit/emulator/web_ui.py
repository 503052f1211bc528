"""Serves Nomad's own web UI for a served snapshot.

The license of the UI's files does not allow snapkit to ship them. They come from an agent, a directory, or the user's
own `nomad` binary, which runs isolated while the UI is open. web_ui.js adds a banner, and explains which features do
not work with a backup.
"""

from __future__ import annotations

import html
import mimetypes
import os
import re
import secrets
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any, Self
from urllib.parse import urlsplit

from snapkit._internal.files import WINDOWS, path_is_dir, path_is_file
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError
from snapkit.client.isolated_server import IsolatedServer
from snapkit.emulator.served_states import Days
from snapkit.errors import SnapshotError

#: A string that only the UI's pages contain. A binary without the UI serves another page.
_UI_MARKER = b"nomad-ui/config/environment"
#: The names of the UI's files. Only these are loaded, so a request can't reach the API of the agent that has them.
_ASSET = re.compile(r"assets(/[\w@+-][\w.@+-]*)+|(favicon|robots)[\w.-]*", re.ASCII)
MAX_CACHED = 500  # files. An agent responds to any name, and these requests need no token
#: Two files that snapkit adds to those of the UI: web_ui.js, which each page loads, and one that contains `WebUI.name`.
SCRIPT, NAME = "snapkit.js", "snapkit.txt"
#: The Content-Security-Policy. It stops the UI from requesting logs and files from the nodes themselves.
POLICY = (
    "default-src 'none'; connect-src 'self'; img-src 'self' data:; font-src 'self' data:; script-src 'self'; "
    "style-src 'self' 'unsafe-inline'; form-action 'none'; frame-ancestors 'self'"
)


class WebUI:
    """The files of the web UI."""

    LIMITS = "It has no logs, files, shells or live statistics, and nothing here reaches your cluster."

    def __init__(self, source: str | os.PathLike[str] | None, banner: str) -> None:
        self.banner = banner  # the text about the backup on each page
        self.name = secrets.token_hex(16)  # JupyterLab's proxy verifies this ID before each request
        self._files: dict[str, bytes] = {}
        with ExitStack() as stack:
            self._load, name = _make_file_loader(source or os.environ.get("SNAPKIT_WEB_UI") or None, stack)
            if _UI_MARKER not in self._load("index.html"):
                message, advice = "There is no web UI", "specify a nomad binary, an agent or a directory that has it"
                raise SnapshotError(message, name, advice)
            self._stack = stack.pop_all()

    def close(self) -> None:
        self._stack.close()

    def file(
        self, path: str, prefix: str = "", token: str = "", days: Days | None = None, warning: str = ""
    ) -> tuple[bytes, str]:
        """Return the content and media type of a file of the UI. A path that names no file gets the UI's page.

        `prefix` is the path under which a proxy exposes this server. The page uses `token` for its requests.
        Its banner has the `warning` about a copy, or with `days`, that of the selected day.
        """
        if path == NAME:
            return self.name.encode(), "text/plain"
        if path == SCRIPT:
            return Path(__file__).with_suffix(".js").read_bytes(), "text/javascript"
        # Every other path is a page, such as `jobs/web.v2`: the ID of a job may contain a dot.
        is_asset = path.startswith(("assets/", "favicon", "robots")) and "." in path.rpartition("/")[2]
        name = path if is_asset else "index.html"
        if is_asset and not _ASSET.fullmatch(name):
            return b"", ""
        content = self._files.get(name) or self._load(name)
        if len(self._files) < MAX_CACHED:
            self._files[name] = content
        media_type = mimetypes.guess_type(name)[0] or "application/octet-stream"
        if not is_asset:
            content = self._rewrite_page(content, prefix, token, days, warning)
        elif prefix and name.endswith((".js", ".css")):
            content = content.replace(b"/ui/assets/", f"{prefix}/ui/assets/".encode())
        return content, media_type

    def _rewrite_page(self, content: bytes, prefix: str, token: str, days: Days | None, warning: str) -> bytes:
        """Return the page with snapkit's script, and with URLs that begin with the prefix."""
        attributes = {"prefix": prefix, "banner": self.banner, "warning": warning, "token": token}  # for web_ui.js
        if days is not None:
            attributes |= {
                "several": days.chosen.key,  # only a server with several days sets it
                "taken": days.chosen.moment,
                "warning": days.chosen.copy_warning,
                "log": "yes" * (days.log is not None),
            }
        data = " ".join(f'data-{name}="{html.escape(value)}"' for name, value in attributes.items())
        script = f'<script src="{html.escape(prefix)}/ui/{SCRIPT}" {data}></script>'
        moved = content.replace(b'="/ui/', f'="{html.escape(prefix)}/ui/'.encode())
        # The UI's configuration is in a <meta> element, as percent-encoded JSON.
        moved = moved.replace(b"%22%2Fui%2F%22", f"%22{prefix}/ui/%22".replace("/", "%2F").encode())
        # Since Nomad 2.1, the UI sends blocking queries over a WebSocket by default. This server has only HTTP.
        moved = moved.replace(b"%22watcherWebSockets%22%3Atrue", b"%22watcherWebSockets%22%3Afalse")
        if prefix:  # a proxy sandboxes the page in an opaque origin, so it can change only the URL fragment
            moved = re.sub(rb"(%22locationType%22%3A%22)\w+", rb"\1hash", moved)
            moved += _blocked_notice(prefix).encode()
        return re.sub(b"(<head[^>]*>)", lambda head: head[1] + script.encode(), moved, count=1)


class WebUILink(str):
    """A link that opens the web UI and logs in once. In JupyterLab it shows the UI itself, through the Jupyter server.

    Attributes:
        name: `WebUI.name`, by which JupyterLab's proxy recognizes the server.
    """

    name: str

    @classmethod
    def of(cls, address: str, name: str) -> Self:
        link = cls(address)
        link.name = name
        return link

    def through_jupyter(self, base_url: str) -> str:
        """Return the path of the UI on a Jupyter server that has snapkit's extension."""
        address, _, page = self.partition("/ui/")  # of http://127.0.0.1:4646/ui/?ott=…
        return f"{base_url.rstrip('/')}/snapkit/nomad/{urlsplit(address).port}/{self.name}/{page}"

    def _repr_html_(self) -> str:
        base_url = os.environ.get("JPY_SNAPKIT_BASE_URL")  # jupyter/server.py sets it
        if base_url is None:
            return (
                f'<a href="{html.escape(self)}" target="_blank">{html.escape(self)}</a>'
                "<p>Open this link on the machine that runs the kernel, within ten minutes. To show the web UI here, "
                "JupyterLab needs this version of snapkit in the environment of the Jupyter server too.</p>"
            )
        address = html.escape(self.through_jupyter(base_url))
        return f'<iframe src="{address}" title="Nomad" style="width:100%;height:720px;border:1px solid #ccc"></iframe>'


def _blocked_notice(prefix: str) -> str:
    """Return what the page shows if it can't load web_ui.js, which removes this."""
    without_key = html.escape(prefix.rpartition("/")[0])
    return (
        '<p id="snapkit-blocked" role="alert" style="position:fixed;inset:0;margin:0;padding:16px;background:#fff;'
        """font:15px/1.5 sans-serif"><b>Nomad's web UI could not load its files.</b> This frame sends no cookies. """
        f"If Jupyter is behind a sign-in proxy, the proxy must pass all requests below <code>{without_key}/</code> "
        "without a sign-in. A random key in their URLs protects them.</p>"
    )


def _make_file_loader(source: str | os.PathLike[str] | None, stack: ExitStack) -> tuple[Callable[[str], bytes], str]:
    """Return a function that reads a file of the UI, and the name of its source for messages."""
    if source is not None and path_is_dir(source):
        return partial(_read_file, Path(source).resolve()), str(Path(source).resolve())
    if source is not None and os.fspath(source).startswith(("http://", "https://")):
        return partial(_fetch, Client(os.fspath(source))), os.fspath(source)  # the files need no token
    if WINDOWS:
        advice = "Set --ui-from or SNAPKIT_WEB_UI to the address of a Nomad agent or to a directory, or use WSL."
        raise SnapshotError("On Windows, snapkit does not start Nomad to load its web UI.", "", advice)
    server = stack.enter_context(IsolatedServer(source))
    server.wait_for(lambda: _fetch(server.client, "index.html"))
    return partial(_fetch, server.client), server.binary


def _read_file(directory: Path, name: str) -> bytes:
    path = (directory / name).resolve()
    if path.is_relative_to(directory) and path_is_file(path):
        return path.read_bytes()
    return b""


def _fetch(client: Any, name: str) -> bytes:
    try:
        content: bytes = client.get_bytes(f"/ui/{'' if name == 'index.html' else name}")
    except ClusterError:
        return b""
    return content
