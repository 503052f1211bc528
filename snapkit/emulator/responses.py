"""Builds the HTTP responses of a served cluster, with the same format and encoding as a real server."""

from __future__ import annotations

import base64
import html
import logging
import zlib
from collections.abc import AsyncIterator, Iterable, Iterator
from http import HTTPStatus
from typing import IO, Any

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import Response as HttpResponse
from starlette.responses import StreamingResponse

from snapkit.emulator import state
from snapkit.emulator.api.core import Response
from snapkit.emulator.cluster import SimulatedCluster
from snapkit.emulator.go import go_json

log = logging.getLogger(__name__)


def text_response(status: int, text: str) -> HttpResponse:
    log.info("responded with %d %s", status, HTTPStatus(status).phrase)
    return HttpResponse(text or None, status_code=status, media_type="text/plain" if text else None)


def redirect(path: str, query: str) -> HttpResponse:
    """Return a redirect in the format of Go's ServeMux."""
    target = f"{path}?{query}" if query else path
    text = f'<a href="{html.escape(target)}">Temporary Redirect</a>.\n\n'
    return HttpResponse(text, status_code=307, headers={"Location": target}, media_type="text/html")


def json_response(response: Response, headers: dict[str, str], request: Request, *, is_pretty: bool) -> HttpResponse:
    if response.body is None and (response.write or response.index is None):  # after a deletion, or with status 204
        headers.pop("Content-Type")
        return HttpResponse(status_code=response.status, headers=headers)
    content = go_json(response.body)
    if is_pretty:
        content = go_json(response.body, indent=4, separators=None) + b"\n"
    return compressed_response(content, headers, request, status_code=response.status)


def compressed_response(
    content: bytes, headers: dict[str, str], request: Request, *, status_code: int = 200, media_type: str | None = None
) -> HttpResponse:
    """Return a response in the encoding that the client prefers."""
    if encoding := _choose_encoding(request):
        content = b"".join(_compress([content], encoding))
        headers = headers | {"Content-Encoding": encoding}
    return HttpResponse(content, status_code, headers, media_type)


def _choose_encoding(request: Request) -> str | None:
    """Return the first of gzip and deflate that the request accepts, like gorilla's CompressHandler in Nomad."""
    for part in request.headers.get("Accept-Encoding", "").split(","):
        name = part.partition(";")[0].strip()
        if name in ("gzip", "deflate"):
            return name
    return None


def _compress(chunks: Iterable[bytes], encoding: str) -> Iterator[bytes]:
    # wbits selects the format: the window size plus 16 for gzip, and a negative size for raw deflate.
    window_bits = {"gzip": 16 + zlib.MAX_WBITS, "deflate": -zlib.MAX_WBITS}[encoding]
    compress = zlib.compressobj(6, zlib.DEFLATED, window_bits)
    for chunk in chunks:
        yield compress.compress(chunk)
    yield compress.flush()


# -- archives


def archive_response(cluster: SimulatedCluster, request: Request) -> HttpResponse:
    """Return a response with the state as an archive, or with the fault that the cluster simulates."""
    faults = cluster.faults
    if faults.html:
        return HttpResponse("<html><body>Please log in</body></html>", media_type="text/html")
    file, digest = cluster.archive()
    if faults.corrupt:
        file, digest = state.flip_a_bit(file, cluster.in_memory)
    if faults.digest == "wrong":
        digest = bytes(32)
    headers = {"Content-Type": "application/x-gzip"}
    chunks = state.chunks(file)
    if encoding := _choose_encoding(request):  # like real servers, compress the archive again and omit Content-Type
        headers = {"Content-Encoding": encoding}
        chunks = _compress(chunks, encoding)
    if faults.digest != "missing":
        headers["Digest"] = f"sha-256={base64.b64encode(digest).decode()}"
    return _ArchiveResponse(file, _stream_chunks(chunks, faults.cut), headers=headers)


class _ArchiveResponse(StreamingResponse):
    """A response that sends a file and then closes it, even if the client disconnects earlier."""

    def __init__(self, file: IO[bytes], chunks: AsyncIterator[bytes], headers: dict[str, str]) -> None:
        super().__init__(chunks, headers=headers)
        self._file = file

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        with self._file:
            await super().__call__(scope, receive, send)


async def _stream_chunks(chunks: Iterator[bytes], after: int | None) -> AsyncIterator[bytes]:
    """Yield the chunks. If `after` is set, drop the connection after that many bytes."""
    remaining = after
    while (chunk := await run_in_threadpool(next, chunks, None)) is not None:
        if remaining is not None:
            yield chunk[:remaining]
            remaining -= len(chunk)
            if remaining <= 0:
                raise CutError("simulated connection drop")
        elif chunk:
            yield chunk


class CutError(ConnectionResetError):
    """The connection was dropped because `Faults.cut` is set."""
