"""Runs a command with a real pipe as its output."""

import os
from concurrent.futures import ThreadPoolExecutor

from tests.cli import run


def piped(*arguments):
    """Run `snapkit` in this process, without COLUMNS, and return what the reader of its pipe gets."""
    reader, writer = os.pipe()
    with open(reader, encoding="utf-8") as stream, ThreadPoolExecutor(1) as pool:  # noqa: PTH123
        text = pool.submit(stream.read)
        try:
            ran = run(*arguments, columns=None, stdout=writer)
        finally:
            os.close(writer)
        return ran._replace(out=text.result())
