"""A reverse proxy on loopback that loses its route for chosen requests, or imitates a later release."""

import http.client
import re
import threading
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

#: What proxies send without a route
NOT_FOUND = {
    "empty-404": (404, b""),  # Envoy, Fabio
    "text-404": (404, b"404 page not found\n"),  # Traefik
    "page-404": (404, b"<html><h1>404 Not Found</h1></html>"),  # nginx
    "json-404": (404, b'{"message": "policy not found"}'),
    "words-404": (404, b"service not found"),
}
SUCCESS = {
    "empty-200": (200, b""),  # Caddy
    "empty-204": (204, b""),
    "json-200": (200, b'{"status": "ok"}'),
    "null-200": (200, b"null"),
}
REFUSALS = {"page-400": (400, b"<html>400</html>"), "text-400": (400, b"Bad Request"), "empty-501": (501, b"")}
FAULTS = NOT_FOUND | SUCCESS | REFUSALS


class Proxy(ThreadingHTTPServer):
    def __init__(self, upstream):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.address = f"http://127.0.0.1:{self.server_port}"
        self.upstream = upstream.removeprefix("http://")
        self.error_page = None  # replaces the body and the headers of Nomad's 404
        self.lose("", "", turns="")

    def lose(self, request, fault, turns="x"):
        """From the first request that matches on, answer each `x` of `turns` with the fault, and pass each `.` on."""
        self.seen = []
        self.turns = list(turns)
        self._request = request
        self._fault = fault
        self._has_begun = False

    def translate(self, path, status, content):
        """Return the status and the body that take the place of a response."""
        return status, content

    def fault_for(self, request):
        self.seen.append(request)
        self._has_begun |= bool(re.fullmatch(self._request, request))
        if self._has_begun and self.turns and self.turns.pop(0) == "x":
            return FAULTS[self._fault]
        return None


class LaterRelease(Proxy):
    """Its agents claim to be Nomad 2.4.0, and refuse to list a task's secrets, as they do since 2.0.6."""

    def translate(self, path, status, content):
        url = urlsplit(path)
        file = parse_qs(url.query).get("path", [""])[0]
        is_secret = url.path.startswith("/v1/client/fs/") and re.match(r"/?[^/]+/secrets", file)
        if is_secret and (status == 200 or file.endswith("api.sock")):
            return 500, f"rpc error: Reading secret file prohibited: {file}".encode()
        if url.path.startswith(("/v1/agent/", "/v1/node", "/v1/operator/autopilot/")):
            content = re.sub(rb'("(?:build|Version|nomad\.version)":")\d+\.\d+\.\d+', rb"\g<1>2.4.0", content)
        return status, content


class _Handler(BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if fault := self.server.fault_for(f"{self.command} {self.path.partition('?')[0]}"):
            self._respond(*fault)
            return
        with closing(http.client.HTTPConnection(self.server.upstream)) as upstream:
            upstream.request(self.command, self.path, body, dict(self.headers) | {"Accept-Encoding": "identity"})
            response = upstream.getresponse()
            content = response.read()
        if response.status == 404 and self.server.error_page is not None:
            self._respond(404, self.server.error_page)
            return
        headers = [pair for pair in response.getheaders() if pair[0].lower().startswith(("x-nomad", "digest"))]
        self._respond(*self.server.translate(self.path, response.status, content), headers)

    def do_PUT(self):
        self.do_GET()

    def do_POST(self):
        self.do_GET()

    def do_DELETE(self):
        self.do_GET()

    def _respond(self, status, content, headers=()):
        self.send_response(status)
        for name, value in (*headers, ("Content-Length", len(content))):
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content)


@contextmanager
def proxy_to(address, kind=Proxy):
    with kind(address) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield proxy
        finally:
            proxy.shutdown()
