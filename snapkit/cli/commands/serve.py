"""The command `serve`, which serves snapshots as Nomad's API."""

from __future__ import annotations

import sys
from contextlib import suppress
from pathlib import Path
from typing import Annotated

from snapkit._internal.source_notes import show_unread
from snapkit.cli.app import app
from snapkit.cli.inputs import matching
from snapkit.cli.options import FILE, Identity, Keystore, argument, option
from snapkit.cli.output import echo, is_unread, note


@app.subcommand("serve friday.snap", "serve backups --ui", "serve backups /var/lib/nomad/server --ui")
def serve(
    files: Annotated[list[str], argument(f"{FILE} With several, the newest is the default.", "FILE")],
    port: Annotated[int, option("The port to listen on; 0 picks a free port.")] = 4646,
    bind: Annotated[
        str, option("The address to listen on. Any except 127.0.0.1 requires --allow-remote and TLS.", "ADDRESS")
    ] = "127.0.0.1",
    allow_remote: Annotated[bool, option("Allow connections from other hosts.")] = False,
    allow_anonymous: Annotated[
        bool, option("Allow requests without a token if the snapshot's ACLs allow them, as Nomad does.")
    ] = False,
    tls_cert: Annotated[Path | None, option("The TLS certificate chain (PEM).", "FILE")] = None,
    tls_key: Annotated[Path | None, option("The TLS private key (PEM).", "FILE")] = None,
    ui: Annotated[bool, option("Also serve Nomad's web UI.")] = False,
    ui_from: Annotated[
        str | None, option("Load the web UI from this nomad binary, agent (http://…) or directory.", "SOURCE")
    ] = None,
    keystore: Keystore = None,
    identity: Identity = None,
    fault_no_leader: Annotated[bool, option("Simulate a cluster without a leader.")] = False,
    fault_delay: Annotated[float, option("Delay each response by this many seconds.", "SECONDS")] = 0.0,
    fault_cut: Annotated[int | None, option("Truncate downloads after this many bytes.", "BYTES")] = None,
    fault_digest: Annotated[str | None, option("Send a wrong Digest header, or none.", "wrong|missing")] = None,
    fault_corrupt: Annotated[bool, option("Flip one bit in each download.")] = False,
    fault_forbidden: Annotated[bool, option("Respond to every request with 403.")] = False,
) -> None:
    """Serve snapshots through Nomad's HTTP API, for the `nomad` command and the web UI.

    With a directory or several files, a bar at the top of the web UI switches between them. With a server's data
    directory, it also offers any point in the Raft log.
    """
    from snapkit.emulator.server import Faults, require_consent
    from snapkit.emulator.server import serve as serve_snapshot

    require_consent(bind, allow_remote, tls_cert, "serve on 127.0.0.1, or add --allow-remote, --tls-cert and --tls-key")
    faults = Faults(fault_no_leader, fault_delay, fault_cut, fault_digest, fault_corrupt, fault_forbidden)
    with serve_snapshot(
        sys.stdin.buffer if files == ["-"] else matching(files),
        host=bind,
        port=port,
        consent=allow_remote,
        allow_anonymous=allow_anonymous,
        tls_cert=tls_cert,
        tls_key=tls_key,
        keystore=keystore,
        identity=identity,
        faults=faults,
    ) as cluster:
        if ui or ui_from:
            echo(f"Web UI (one-time login link): {cluster.ui(ui_from)}")
        echo(f"export NOMAD_ADDR={cluster.address}", f"export NOMAD_TOKEN={cluster.token}")
        if is_unread():  # Nobody has got the address and the token.
            return
        if cluster.days is not None:  # there are several snapshots, or a Raft log
            note(f"{cluster.days.chosen.name} is the default. {cluster.address}/v1/at/ lists the others.")
        show_unread()
        hint = "Paste these two lines into another terminal. Ctrl-C stops the server and discards all changes."
        echo(hint, err=True)
        with suppress(KeyboardInterrupt):
            cluster.wait()
