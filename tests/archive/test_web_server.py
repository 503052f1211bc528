"""Files on a web server that does not support ranges."""

import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest

import snapkit
from snapkit.archive.io.object_storage import REQUEST_BYTES, open_remote
from snapkit.archive.source import PeekedStream
from snapkit.errors import SourceError
from tests.conftest import path_of

pytestmark = pytest.mark.runs("always")

pytest.importorskip("aiohttp")


class Handler(SimpleHTTPRequestHandler):
    def copyfile(self, source, outputfile):
        outputfile.write(source.read(1000 if "cut" in self.path else -1))


@pytest.fixture
def address(tmp_path):
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(Handler, directory=tmp_path)) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.mark.runs("ci")
def test_a_file_can_be_larger_than_one_request_to_a_bucket(address, tmp_path):
    content = bytes(range(256)) * (REQUEST_BYTES // 100)
    (tmp_path / "large").write_bytes(content)
    with open_remote(f"{address}/large") as stream:
        assert b"".join(PeekedStream(stream).chunks()) == content


@pytest.mark.runs("ci")
def test_a_final_slash_is_no_directory_on_a_web_server(address, tmp_path):
    (tmp_path / "index.html").write_bytes(path_of("v2.0.5/monday").read_bytes())
    with snapkit.open(f"{address}/") as snapshot:
        assert snapshot.meta.index == 96


def test_an_interrupted_download_is_no_damaged_file(address, tmp_path):
    (tmp_path / "cut.snap").write_bytes(path_of("v2.0.5/monday").read_bytes())
    with pytest.raises(SourceError, match="can't be read"):
        snapkit.verify(f"{address}/cut.snap")
