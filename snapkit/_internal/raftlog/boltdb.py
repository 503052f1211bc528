"""Reads and checks the pages of a BoltDB file, even while a server writes to it, and writes new BoltDB files.

A BoltDB file is a tree of pages: branches point to child pages, and leaves hold keys and values. A change does not
overwrite the current tree. It writes new pages, and then one of the two meta pages, which point to the root. So a tree
can be read without a lock, as long as the meta page stays the same.

Only the meta pages have a checksum. Any other page counts as intact if it has its own number, its elements follow each
other without a gap, and its keys ascend within the range that its parent gives it.

Source: etcd-io/bbolt: db.go, bucket.go, node.go, tx_check.go, internal/common/page.go.
"""

from __future__ import annotations

import os
import struct
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cached_property
from pathlib import Path
from typing import BinaryIO, NamedTuple, TypeAlias, TypeVar

from snapkit._internal.files import open_regular, pread, read_errors
from snapkit._internal.raftlog.other_directories import CLIENT_STATE, SOURCE_ADVICE, is_client_state
from snapkit.errors import ArchiveError

PAGE_SIZE = 4096
PAGE_SIZES = tuple(1 << bits for bits in range(10, 25))  # the page size depends on the system that created the file
MAGIC, VERSION = 0xED0CDAED, 2
BRANCH, LEAF, META, FREELIST = 0x01, 0x02, 0x04, 0x10
IS_BUCKET = 1  # a flag of a leaf's element
NO_FREELIST = (1 << 64) - 1  # in place of the freelist's page, with `no_freelist_sync`
LONG_FREELIST = 0xFFFF  # in place of the number of free pages, which is then the first element
PAGE_ELEMENTS = 50  # elements per written page, which gets overflow pages if needed
MAX_PAGE = 128 << 20  # bytes of a page with its overflow pages. A leaf has a few entries, which rarely exceed 1 MB
TIMEOUT = 10.0  # seconds to retry while the server keeps writing
#: The first bytes of gzip, xz, bzip2, zstd and zip.
COMPRESSED = (b"\x1f\x8b", b"\xfd7zXZ", b"BZh", b"\x28\xb5\x2f\xfd", b"PK\3\4")
NO_META = "This is not a BoltDB file, or both of its meta pages are damaged."

# A page is its header, a table with an entry for each element, and then the keys and values. Positions count from the
# entry that has them. So a leaf with a=1 and bc=2 has the entries (0, 32, 1, 1) and (0, 18, 2, 1), and then `a1bc2`.
_PAGE = struct.Struct("<QHHI")  # the page's number, flags, number of elements, number of overflow pages after it
#: Magic, version, page size, flags, root page, a sequence, freelist page, number of pages, transaction, checksum.
_META = struct.Struct("<IIIIQQQQQQ")
_LEAF = struct.Struct("<IIII")  # flags, position of the key, size of the key, size of the value
_CHILD = struct.Struct("<IIQ")  # position of the key, size of the key, child page
_BUCKET = struct.Struct("<QQ")  # root page, sequence

Pair: TypeAlias = tuple[bytes, memoryview]  # a key and its value
#: An element to write: its key, its value (empty in a branch), and its flags or, in a branch, its child page.
_Element: TypeAlias = tuple[bytes, bytes, int]
_Result = TypeVar("_Result")


class BusyFileError(ArchiveError):
    """A running server writes to the file too often for a consistent copy."""


class MetaPage(NamedTuple):
    """The root of one version of the file."""

    page_size: int
    root: int  # the number of the page with the buckets
    freelist: int  # the number of the page that lists the free pages
    pages: int  # the number of pages that were ever used. The file is usually longer
    transaction: int  # the number of the last change


class Subtree(NamedTuple):
    """A page of a tree, and the range of the keys in or below it."""

    page: int
    low: bytes = b""  # the first key; empty for a root
    high: bytes | None = None  # the first key after it; None at the end of the tree


class TreeNode(NamedTuple):
    """An intact leaf or branch."""

    pairs: list[Pair]  # of a leaf
    children: list[tuple[int, bytes]]  # of a branch: the pages below it, each with its first key
    pages: int  # its length, with overflow pages


class DamagedPage(NamedTuple):
    """A subtree whose root page can't be read."""

    subtree: Subtree
    message: str


#: The leaves of earlier attempts to read a file. Raft only changes both ends of its log, so the others stay valid.
LeafCache: TypeAlias = dict[Subtree, TreeNode]


def read_bucket(path: Path, name: bytes, *, only_ends: bool = False) -> list[Pair]:
    """Return the pairs of a bucket in the order of their keys, in a consistent state. Any damage is an error.

    `only_ends`: follow only the first and the last child of each branch.
    """

    def read(file: BoltFile) -> list[Pair]:
        pairs = []
        for leaf in file.bucket(name, only_ends=only_ends):
            if isinstance(leaf, DamagedPage):
                raise ArchiveError(leaf.message, "", "Use another copy.")
            pairs += leaf.pairs
        return pairs

    return read_consistently(path, read)


def read_consistently(path: Path, read: Callable[[BoltFile], _Result]) -> _Result:
    """Return the result of `read` on a consistent version of a file. Retry if the server writes in the meantime."""
    deadline = time.monotonic() + TIMEOUT
    cache: LeafCache = {}
    try:
        with read_errors(path), open_regular(path) as opened:
            while time.monotonic() < deadline:
                file = BoltFile(opened, cache)
                try:
                    result = read(file)
                except ArchiveError:
                    if not file.has_changed():
                        raise
                else:
                    if not file.has_changed():
                        return result
        advice = "Copy the server's data directory, and read the copy."
        raise BusyFileError("The file changes faster than it can be read.", "", advice)
    except ArchiveError as error:
        raise error.at(str(path)) from error.__cause__


class BoltFile:
    """One version of a BoltDB file.

    Attributes:
        metas: The valid meta pages, the newest first. An intact file has two.
        size: The size of the file in bytes.
        used: For each page of the file, 1 if it was found in a tree so far.
    """

    def __init__(self, file: BinaryIO, cache: LeafCache | None = None) -> None:
        self._file = file
        self._cache = cache
        self.metas = _valid_metas(file)
        self.size = os.fstat(file.fileno()).st_size
        self.page_size = self.metas[0].page_size if self.metas else PAGE_SIZE
        self.used = bytearray(self.size // self.page_size)
        self._budget = 8 * self.size  # remaining bytes to read. In a hostile file, each page can extend to EOF
        if not self.metas and pread(file.fileno(), 6, 0).startswith(COMPRESSED):
            raise ArchiveError("The file is compressed.", "", "Unpack it first. For a directory: `tar xf FILE`.")

    def has_changed(self) -> bool:
        """Whether a server has written a newer version."""
        return _valid_metas(self._file) != self.metas

    @cached_property
    def buckets(self) -> dict[bytes, memoryview] | DamagedPage:
        """The header of each bucket by its name, or the damaged page that lists them."""
        if not self.metas:
            return DamagedPage(Subtree(0), NO_META)
        buckets: dict[bytes, memoryview] = {}
        for leaf in self._walk_leaves(self.metas[0].root):
            if isinstance(leaf, DamagedPage):
                return DamagedPage(Subtree(leaf.subtree.page), leaf.message)
            buckets.update(leaf.pairs)
        return buckets

    def bucket(self, name: bytes, *, only_ends: bool = False) -> Iterator[TreeNode | DamagedPage]:
        """Yield the leaves of a bucket and its damaged pages, in the order of their keys."""
        if isinstance(self.buckets, DamagedPage):
            yield self.buckets
            return
        header = self.buckets.get(name, memoryview(b""))
        if len(header) < _BUCKET.size:
            if is_client_state(self.buckets):
                raise ArchiveError(f"This is {CLIENT_STATE}.", "", SOURCE_ADVICE)
            raise ArchiveError(
                f"The file has no bucket {name.decode()!r}.", "", "Specify the raft.db of a Nomad server."
            )
        root, _ = _BUCKET.unpack_from(header)
        if root:
            yield from self._walk_leaves(root, only_ends)
        else:  # a small bucket is stored inline
            parent = self.metas[0].root
            inline = _parse(header[_BUCKET.size :])
            yield (
                inline
                if inline and not inline.children
                else DamagedPage(Subtree(parent), _damaged_page_message(parent))
            )

    def _walk_leaves(self, root: int, only_ends: bool = False) -> Iterator[TreeNode | DamagedPage]:
        stack = [Subtree(root)]
        while stack:
            subtree = stack.pop()
            node = self._node_of(subtree)
            if node is None:
                yield DamagedPage(subtree, self._damage_reason(subtree.page))
            elif node.children:
                ends = [key for _, key in node.children[1:]] + [subtree.high]
                children = [Subtree(page, key, end) for (page, key), end in zip(node.children, ends, strict=True)]
                stack += reversed([children[0], *children[1:][-1:]] if only_ends else children)
            else:
                yield node

    def _node_of(self, subtree: Subtree) -> TreeNode | None:
        """Return the page of a subtree, and mark it as used. None if it is damaged, or belongs elsewhere."""
        number, low, high = subtree
        node = (self._cache or {}).get(subtree) or self.node(number)
        if node is None or any(self.used[number : number + node.pages]):
            return None
        keys = [key for key, _ in node.pairs] or [key for _, key in node.children]
        if low and (not keys or keys[0] != low or (high is not None and keys[-1] >= high)):
            return None
        self.used[number : number + node.pages] = b"\1" * node.pages
        if self._cache is not None and node.pairs and high is not None:
            self._cache[subtree] = node
        return node

    def _damage_reason(self, number: int) -> str:
        if len(self.used) <= number < self.metas[0].pages:
            return f"The file is truncated before page {number}."
        return _damaged_page_message(number)

    def node(self, number: int) -> TreeNode | None:
        """Return a page as a leaf or a branch. None if it is neither, or is damaged."""
        page = self._read(number)
        node = _parse(page)
        return node and node._replace(pages=-(-len(page) // self.page_size))

    def _read(self, number: int) -> memoryview:
        """Return a page with its overflow pages, up to the end of the file. Empty if its header is invalid."""
        size = self.page_size
        if not 2 <= number < len(self.used):
            return memoryview(b"")
        page = pread(self._file.fileno(), size, number * size).ljust(size, b"\0")
        own_number, _, _, overflow = _PAGE.unpack_from(page)
        length = (overflow + 1) * size
        if own_number != number or length > min(MAX_PAGE, self._budget):
            return memoryview(b"")
        self._budget -= length
        return memoryview(pread(self._file.fileno(), length, number * size) if overflow else page)

    def has_freelist_page(self) -> bool:
        """Whether the page that the meta page points to has the type of a freelist. Otherwise bbolt panics."""
        number = self.metas[0].freelist
        if number >= len(self.used):
            return False
        return bool(pread(self._file.fileno(), 1, number * self.page_size + 8) == bytes([FREELIST]))

    @cached_property
    def free(self) -> bytearray | None:
        """For each page of the file, 1 if it is in no tree: free, never used, or the freelist. None if unknown."""
        if not self.metas or not self.has_freelist_page():
            return None
        meta = self.metas[0]
        page = self._read(meta.freelist)
        if not page:
            return None
        count, start = _PAGE.unpack_from(page)[2], _PAGE.size
        if count == LONG_FREELIST:
            count, start = int.from_bytes(page[start : start + 8], "little"), start + 8
        if start + 8 * count > len(page):
            return None
        free = bytearray(min(meta.pages, len(self.used))).ljust(len(self.used), b"\1")
        previous = 1
        for (number,) in struct.iter_unpack("<Q", page[start : start + 8 * count]):
            if not previous < number < meta.pages:
                return None
            previous = number
            if number < len(free):
                free[number] = 1
        own_pages = len(page) // self.page_size
        if any(free[meta.freelist : meta.freelist + own_pages]):
            return None
        free[meta.freelist : meta.freelist + own_pages] = b"\1" * own_pages
        return free


def _damaged_page_message(number: int) -> str:
    return f"Page {number} is damaged."


def _valid_metas(file: BinaryIO) -> list[MetaPage]:
    """Return the valid meta pages, the newest first."""
    metas = {meta for offset in (0, *PAGE_SIZES) if (meta := _meta_at(file, offset))}  # a copy does not count
    return sorted(metas, key=lambda meta: -meta.transaction)


def _meta_at(file: BinaryIO, offset: int) -> MetaPage | None:
    """Return the meta page at an offset. None if there is none: they are the first two pages of a file."""
    page = pread(file.fileno(), _PAGE.size + _META.size, offset)
    if len(page) < _PAGE.size + _META.size:
        return None
    magic, version, size, _, root, _, freelist, pages, transaction, checksum = _META.unpack_from(page, _PAGE.size)
    valid = (magic, version) == (MAGIC, VERSION) and size in PAGE_SIZES and offset in (0, size)
    if valid and checksum == _fnv1a_hash(page[_PAGE.size : -8]):
        return MetaPage(size, root, freelist, pages, transaction)
    return None


def _parse(page: memoryview) -> TreeNode | None:
    """Return the elements of a leaf or a branch. None if bbolt does not write a page like this."""
    if len(page) < _PAGE.size:
        return None
    _, flags, count, _ = _PAGE.unpack_from(page)
    end = _PAGE.size + count * _LEAF.size  # an entry of a branch has the same size
    if flags not in (LEAF, BRANCH) or end > len(page) or (flags == BRANCH and not count):
        return None
    node, previous = TreeNode([], [], 1), b""
    table = (_LEAF if flags == LEAF else _CHILD).iter_unpack(page[_PAGE.size : end])
    for offset, fields in zip(range(_PAGE.size, end, _LEAF.size), table, strict=True):
        if flags == LEAF:
            element_flags, position, key_size, value_size = fields
        else:
            (position, key_size, child), element_flags, value_size = fields, 0, 0
        start, middle = offset + position, offset + position + key_size
        key = bytes(page[start:middle])
        if start != end or middle + value_size > len(page) or key <= previous or element_flags > IS_BUCKET:
            return None
        previous, end = key, middle + value_size
        if flags == LEAF:
            node.pairs.append((key, page[middle:end]))
        else:
            node.children.append((child, key))
    return node


# -- writing


def write_buckets(path: Path, buckets: Mapping[bytes, Sequence[tuple[bytes, bytes]]]) -> None:
    """Write a new BoltDB file."""
    with path.open("xb") as file:
        writer = _DatabaseWriter(file)
        roots = [(name, _BUCKET.pack(writer.tree(pairs), 0)) for name, pairs in sorted(buckets.items())]
        root = writer.tree(roots, IS_BUCKET)
        free = writer.page(FREELIST, 0, [])
        for number in (0, 1):
            fields = (MAGIC, VERSION, PAGE_SIZE, 0, root, 0, free, writer.pages, number)
            meta = _META.pack(*fields, 0)[:-8]
            file.seek(number * PAGE_SIZE)
            file.write(_PAGE.pack(number, META, 0, 0) + meta + _fnv1a_hash(meta).to_bytes(8, "little"))


class _DatabaseWriter:
    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self.pages = 2  # pages written so far, including the two meta pages

    def tree(self, pairs: Sequence[tuple[bytes, bytes]], flags: int = 0) -> int:
        """Write pairs as leaves and branches. Return the number of the root page."""
        level = self._write_level(LEAF, [(key, value, flags) for key, value in pairs])
        while len(level) > 1:
            level = self._write_level(BRANCH, level)
        return level[0][2]

    def _write_level(self, flag: int, elements: Sequence[_Element]) -> list[_Element]:
        """Write the pages of one level. Return the elements of the branches above them."""
        above = []
        for start in range(0, len(elements) or 1, PAGE_ELEMENTS):
            page = elements[start : start + PAGE_ELEMENTS]
            table, bodies = [], []
            position = len(page) * _LEAF.size  # an entry of a branch has the same size
            for key, value, number in page:
                if flag == LEAF:
                    table.append(_LEAF.pack(number, position, len(key), len(value)))
                else:
                    table.append(_CHILD.pack(position, len(key), number))
                bodies.append(key + value)
                position += len(key) + len(value) - _LEAF.size
            first_key = page[0][0] if page else b""
            above.append((first_key, b"", self.page(flag, len(page), [*table, *bodies])))
        return above

    def page(self, flag: int, count: int, parts: Sequence[bytes]) -> int:
        """Write a page, with overflow pages if necessary. Return its number."""
        number, data = self.pages, b"".join(parts)
        overflow = (_PAGE.size + len(data) - 1) // PAGE_SIZE
        self._file.seek(number * PAGE_SIZE)
        self._file.write((_PAGE.pack(number, flag, count, overflow) + data).ljust((overflow + 1) * PAGE_SIZE, b"\0"))
        self.pages += overflow + 1
        return number


def _fnv1a_hash(data: bytes) -> int:
    """Return the 64-bit FNV-1a hash."""
    value = 0xCBF29CE484222325
    for byte in data:
        value = (value ^ byte) * 0x100000001B3 & 0xFFFFFFFFFFFFFFFF
    return value
