"""Builds compressed backups and bundles, and the other files that lie beside a snapshot."""

import base64
import bz2
import gzip
import hashlib
import io
import lzma
import random
import tarfile
import zipfile
from datetime import timedelta

import pyarrow as pa

from tests.investigate.fleet.series import HERE, START, made
from tests.support import forge

CONSUL = forge.archive(b"\x81\xa9LastIndex\x05")
GNUPG = b"\x8c\x0d\x04\x09\x03\x02" + random.Random(0).randbytes(300)


def day(number):
    return made(HERE, START + timedelta(days=number), 100 + number)


def tar_gz(**members):
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w:gz") as tar:
        for name, data in members.items():
            info = tarfile.TarInfo(name)
            info.size = len(data)
            tar.addfile(info, io.BytesIO(data))
    return out.getvalue()


def zipped(data):
    out = io.BytesIO()
    with zipfile.ZipFile(out, "w", zipfile.ZIP_DEFLATED) as file:
        file.writestr("README", "Restore with care.")
        file.writestr("state", data)
    return out.getvalue()


PACKINGS = {
    "plain": bytes,
    "gzip": gzip.compress,
    "xz": lzma.compress,
    "bzip2": bz2.compress,
    "zstd": lambda data: pa.compress(data, "zstd", asbytes=True),
    "base64": base64.encodebytes,
    "zip": zipped,
    "tar with Consul's": lambda data: tar_gz(consul=CONSUL, nomad=data),
}

NOISE = random.Random(0).randbytes(300_000)
OTHERS = {
    "Consul": {"consul.snap": forge.archive(b"\x81\xa9LastIndex\x05" + NOISE)},
    "dumps": {"db.sql.gz": gzip.compress(NOISE), "failed.sql.gz": gzip.compress(b"")},
    "jobs": {f"jobs/{number}.json": b"{}" for number in range(200)},
    "checksums": {"SHA256SUMS": f"{hashlib.sha256().hexdigest()}  state\n".encode()},
    "metadata": {"meta.json": b'{"host": "oak-1", "version": "1.11.3"}'},
}


def bundle(members, form="gzip"):
    out = io.BytesIO()
    if form == "zip":
        with zipfile.ZipFile(out, "w", zipfile.ZIP_DEFLATED) as file:
            for name, data in members.items():
                file.writestr(name, data)
        return out.getvalue()
    with tarfile.open(fileobj=out, mode="w") as tar:
        for name, data in members.items():
            info = tarfile.TarInfo(name)
            info.size, info.mtime = len(data), 1.5  # the fraction needs a PAX header
            tar.addfile(info, io.BytesIO(data))
    return PACKINGS[form](out.getvalue())
