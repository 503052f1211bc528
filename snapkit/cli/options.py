"""Helpers that declare arguments and options, and the options that commands share."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Any

import typer

from snapkit._internal.parameters import one_namespace


def argument(text: str, metavar: str | None = None) -> Any:
    """Return an argument for `Annotated`. The default metavar is the parameter name."""
    return typer.Argument(help=text, metavar=metavar)


def option(text: str, metavar: str | None = None, *names: str, **more: Any) -> Any:
    """Return an option for `Annotated`. Its name and metavar default to the parameter name."""
    return typer.Option(*names, help=text, metavar=metavar, case_sensitive=False, **more)


def as_tables(names: list[str] | None) -> list[str] | None:
    """Normalize table names: `job` becomes `jobs`. None: the option was not given."""
    from snapkit._internal.schema.types import table_name

    return names and [table_name(name) for name in names]


FILE = "A snapshot, a directory of snapshots, a server's data directory, or a URL (s3://…); - for standard input."
File = Annotated[str, argument(FILE)]
Json = Annotated[bool, option("Print JSON.")]
Metadata = Annotated[bool, option("Show metadata, such as the rack of a node. Secrets stay masked.")]
Reveal = Annotated[bool, option("Show secrets in plaintext.")]
Identity = Annotated[
    str | None,
    option(
        "Decrypt the snapshot with this key: an age identity file, or an SSH private key.",
        "KEYFILE",
        envvar="SNAPKIT_IDENTITY",
    ),
]
Keystore = Annotated[
    Path | None,
    option("Copies of the servers' keystores, also in subdirectories. Required for variables before Nomad 1.9.", "DIR"),
]
Tables = Annotated[list[str] | None, option("Only this table; may be repeated.", callback=as_tables)]
Namespace = Annotated[
    str | None, option("Only objects of this namespace; * for all.", None, "-n", "--namespace", callback=one_namespace)
]
RaftLog = Annotated[str | None, option("A server's Raft log, for exact times and authors.", "DIR")]
Limit = Annotated[int | None, option("Rows to show; 0 for all. Default: 50 on a terminal.", "ROWS", min=0)]
Output = Annotated[Path | None, option("Write to this file.", "FILE", "-o", "--output")]
Overwrite = Annotated[bool, option("Overwrite an existing file.")]
Now = Annotated[
    str | None,
    option("The reference time, such as 2026-11-24T08:00:00Z. Default: when the snapshot was taken.", "TIME|now"),
]
Target = Annotated[str | None, option("The release to restore into: 1.6.2, or 2.0.5+ent.", "RELEASE")]
