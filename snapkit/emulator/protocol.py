"""Adds request timeouts to uvicorn, and filters expected warnings out of its log."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator

import h11
from starlette.requests import Request
from uvicorn.protocols.http.h11_impl import H11Protocol

from snapkit.emulator.api import ApiError
from snapkit.emulator.responses import CutError

RECEIVE_TIMEOUT = 30.0  # seconds for a request's header, and for each chunk of its body


class Protocol(H11Protocol):
    """Uvicorn's HTTP/1.1 protocol with a timeout for the request header. Uvicorn itself would wait forever."""

    _deadline: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self._update_header_timeout()

    def data_received(self, data: bytes) -> None:
        super().data_received(data)
        self._update_header_timeout()

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._cancel_timeout()

    def _update_header_timeout(self) -> None:
        """Start the timeout while a request header is expected, and stop it when the header is complete."""
        if self.conn.their_state is not h11.IDLE:
            self._cancel_timeout()
        elif self._deadline is None:
            self._deadline = self.loop.call_later(RECEIVE_TIMEOUT, self.transport.close)

    def _cancel_timeout(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None


async def receive_chunks(request: Request) -> AsyncIterator[bytes]:
    """Yield the body of a request, with a timeout for each chunk."""
    stream = request.stream()
    while True:
        try:
            yield await asyncio.wait_for(anext(stream), RECEIVE_TIMEOUT)
        except StopAsyncIteration:
            return
        except TimeoutError:
            raise ApiError(408, "timed out reading the request body") from None


#: The prefixes of uvicorn's warnings when a client requests a WebSocket, as `nomad alloc exec` does.
_WEBSOCKET_WARNINGS = ("Unsupported upgrade request", "No supported WebSocket library")


def _worth_logging(record: logging.LogRecord) -> bool:
    """Whether a log record of uvicorn reports a problem, and not a missing feature or a simulated fault."""
    if record.getMessage().startswith(_WEBSOCKET_WARNINGS):
        return False
    return not (record.exc_info and isinstance(record.exc_info[1], CutError))


logging.getLogger("uvicorn.error").addFilter(_worth_logging)
