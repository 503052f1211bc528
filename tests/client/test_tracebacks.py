"""A traceback with variables, as IPython prints it after `%xmode Verbose`, shows no credentials."""

import base64
import socket
import traceback

import pytest

import snapkit

pytestmark = pytest.mark.runs("always")

TOKEN = "5ec4e7aa-1111-2222-3333-444444444444"
PASSWORD = "password-of-the-proxy"
LOGIN = f"me:{PASSWORD}"


def arguments_in(error):
    """Return the arguments of all calls in the traceback of an error, as text."""
    values = []
    for frame, _ in traceback.walk_tb(error.__traceback__):
        code = frame.f_code
        names = code.co_varnames[: code.co_argcount + code.co_kwonlyargcount]
        values += [frame.f_locals.get(name) for name in names]
    return repr(values)


@pytest.mark.parametrize("waiting_in", ["socket.socket.connect", "socket.SocketIO.readinto"])
def test_an_interrupted_request_shows_neither_the_token_nor_the_login(waiting_in, monkeypatch):
    def interrupt(stream, _):
        if isinstance(stream, socket.socket):
            stream.close()  # urllib3 leaves that to the garbage collector
        raise KeyboardInterrupt

    with socket.create_server(("127.0.0.1", 0)) as silent:
        client = snapkit.Client(f"http://{LOGIN}@127.0.0.1:{silent.getsockname()[1]}", token=TOKEN)
        monkeypatch.setattr(waiting_in, interrupt)
        with pytest.raises(KeyboardInterrupt) as caught:
            client.get("/v1/jobs")
    shown = arguments_in(caught.value)
    assert "X-Nomad-Token" in shown
    assert "Authorization" in shown
    for secret in (TOKEN, PASSWORD, base64.b64encode(LOGIN.encode()).decode()):
        assert secret not in shown
