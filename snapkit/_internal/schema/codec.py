"""Decodes the values in records: msgpack, and Go's times and durations. Converts them to Nomad's JSON and back.

Nomad uses an old version of msgpack, which has a single type for text and bytes. So all strings are decoded to bytes,
and the schema says which of them are text, times or bytes. A `type_` is always the type in the schema.
"""

from __future__ import annotations

import base64
import codecs
import math
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from functools import cached_property, lru_cache
from typing import Any, Literal, NamedTuple, TypeAlias

import cramjam
import msgpack
import msgspec

from snapkit._internal.opaque import Opaque
from snapkit._internal.schema.credentials import Mask as Mask
from snapkit._internal.schema.first_byte import is_list as is_list
from snapkit._internal.schema.first_byte import is_map as is_map
from snapkit._internal.schema.masking import entry_type, shown_text
from snapkit._internal.schema.types import ANY, OMIT_EMPTY, Field, Type, fields
from snapkit._internal.time_units import EPOCH, HOUR, MICROSECOND, MILLISECOND, MINUTE, SECOND
from snapkit.errors import RecordError

MAX_DEPTH = 200  # Nomad's records are nested about 15 deep
MAX_CACHED_STRING = 256  # bytes of a string whose JSON is cached
MAX_CACHED_KEYS = 1_000  # keys of one map type whose plans are cached
NIL = b"\xc0"  # a packed None
EMPTY_MAP, EMPTY_LIST = b"\x80", b"\x90"  # packed
UNIX_EPOCH = 62_135_596_800  # seconds from Go's zero time, 0001-01-01T00:00:00Z, to 1970
SNAPPY_RATIO = 22  # the highest possible compression ratio of Snappy: 3 bytes can become 64

#: A packed value.
Buffer: TypeAlias = bytes | memoryview | msgspec.Raw


# -- msgpack


def unpack(data: Buffer) -> Any:
    """Decode one msgpack value of any version. Text and bytes both become bytes."""
    try:
        return msgpack.unpackb(data, raw=True, strict_map_key=False, use_list=True)
    except (ValueError, TypeError, msgpack.UnpackException, OverflowError) as error:
        raise RecordError(f"The value is not a msgpack value ({_reason(error)})") from error


def pack(value: Any) -> bytes:
    """Encode a value in the old version of msgpack, which Nomad uses. It lacks the types bin and str8."""
    packed: bytes = msgpack.packb(value, use_bin_type=False)
    return packed


def _reason(error: Exception) -> str:
    """Return the message of a decoding error. Some of msgpack's errors have none."""
    return str(error).rstrip(".") or {
        "FormatError": "a byte that msgpack does not use",
        "StackError": "nested more than 1,024 levels deep",
    }.get(type(error).__name__, type(error).__name__)


def text(raw: bytes) -> str:
    """Decode text. U+FFFD replaces each byte that is not UTF-8."""
    return raw.decode("utf-8", errors="go")


def _replace_as_go_does(error: Any) -> tuple[str, int]:
    """Return one U+FFFD for each byte that is not UTF-8, as in Go's JSON. Python would use one for several bytes.

    It decodes all the rest, because binary data would need a call for every other byte.
    """
    rest = error.object[error.start :].decode("utf-8", errors="surrogateescape")
    # Encoding turns each escaped byte into `?`, many times faster than a regular expression would replace it.
    parts = (part.encode(errors="replace").decode() for part in rest.split("?"))
    return "?".join(part.replace("?", "\N{REPLACEMENT CHARACTER}") for part in parts), len(error.object)


codecs.register_error("go", _replace_as_go_does)


def decompress_payload(payload: bytes) -> bytes | None:
    """Decompress the Payload of a dispatched job. Return None for invalid Snappy data or a decompression bomb.

    Source: nomad/job_endpoint.go, Dispatch.
    """
    try:
        if cramjam.snappy.decompress_raw_len(payload) > SNAPPY_RATIO * len(payload):
            return None
        return bytes(cramjam.snappy.decompress_raw(payload))
    except cramjam.DecompressionError:
        return None


def compress_payload(payload: bytes) -> bytes:
    """Compress a payload as Nomad does. See `decompress_payload()`."""
    return bytes(cramjam.snappy.compress_raw(payload))


# -- fields of unpacked records. A malformed record can have any value, so each function returns one type.


def text_field(value: Any) -> str:
    """Return a string of a record, which is unpacked or in Nomad's JSON. Empty for any other value."""
    if isinstance(value, bytes):
        return text(value)
    if isinstance(value, str):
        return value
    return ""


def number_field(value: Any) -> int | None:
    """Return an integer from 0 to 2**63 - 1. None for any other value."""
    if type(value) is int and 0 <= value < 2**63:
        return value
    return None


def moment_field(value: Any) -> int | None:
    """Return a time after 1970 in Unix nanoseconds. None for any other value, such as an integer."""
    if isinstance(value, str):
        return number_field(parse_time(value)) or None
    try:
        time = go_time(value)
    except RecordError:
        return None
    if time is None:
        return None
    return number_field(time.unix_nanoseconds) or None


def maps(record: Mapping[Any, Any], name: Any) -> Iterable[Mapping[Any, Any]]:
    """Return the maps in a list of a record."""
    return (item for item in as_list(record.get(name)) if isinstance(item, dict))


def entries(record: Mapping[Any, Any], name: Any) -> Iterable[tuple[Any, Any]]:
    """Return the entries of a map in a record."""
    value = record.get(name)
    if isinstance(value, dict):
        return value.items()
    return ()


def as_list(value: Any) -> list[Any]:
    """Return a list; an empty one for any other value."""
    if isinstance(value, list):
        return value
    return []


# -- times and durations


class GoTime(NamedTuple):
    """A time as in Go's time.Time."""

    seconds: int  # the Unix seconds
    nanoseconds: int  # the nanoseconds in this second, from 0 to 999,999,999
    offset: int = 0  # the offset of the time zone, in seconds east of UTC

    @property
    def is_zero(self) -> bool:
        """Whether it is Go's zero time, which means that the time is not set."""
        return self.seconds == -UNIX_EPOCH and self.nanoseconds == 0

    @property
    def unix_nanoseconds(self) -> int:
        """The time in Unix nanoseconds."""
        return self.seconds * SECOND + self.nanoseconds

    def __str__(self) -> str:
        """Return the time as in Go's JSON: RFC 3339 without trailing zeros in the fraction, and with Z for UTC."""
        cycle = 12_622_780_800  # seconds in 400 years. Go has years outside Python's range of 1 to 9999.
        cycles, local = divmod(self.seconds + self.offset + UNIX_EPOCH, cycle)
        moment = datetime.min + timedelta(0, local)
        after_year = moment.isoformat()[4:]  # much faster than strftime()
        fraction = f".{self.nanoseconds:09d}".rstrip("0").rstrip(".")
        zone = "Z"
        if self.offset:
            hours, minutes = divmod(abs(self.offset) // 60, 60)
            zone = f"{'+' if self.offset > 0 else '-'}{hours:02d}:{minutes:02d}"
        return f"{moment.year + 400 * cycles:04d}{after_year}{fraction}{zone}"


def go_time(raw: Any) -> GoTime | None:
    """Convert a time.Time in Go's binary form (15 or 16 bytes) or as msgpack timestamp (4, 8 or 12). None for nil."""
    # Go's form is a version (1 or 2), 8 bytes of seconds since the year 1, 4 of nanoseconds, and 2 with the minutes of
    # the time zone (-1: UTC). Version 2 has one more byte, with the seconds of the time zone.
    match raw:
        case None:
            return None
        case msgpack.Timestamp():
            return GoTime(raw.seconds, raw.nanoseconds)
        case bytes() if (raw[:1] == b"\1" and len(raw) == 15) or (raw[:1] == b"\2" and len(raw) == 16):
            minutes = int.from_bytes(raw[13:15], "big", signed=True)
            offset = minutes * 60 + int.from_bytes(raw[15:])
            if minutes == -1:
                offset = 0
            nanoseconds = int.from_bytes(raw[9:13], "big", signed=True)
            if 0 <= nanoseconds < SECOND:
                return GoTime(int.from_bytes(raw[1:9], "big", signed=True) - UNIX_EPOCH, nanoseconds, offset)
        case bytes() if len(raw) in (4, 8, 12):
            with suppress(ValueError):  # more than 999,999,999 nanoseconds
                stamp = msgpack.Timestamp.from_bytes(raw)
                return GoTime(stamp.seconds, stamp.nanoseconds)
    raise RecordError(f"The value is not a time: {raw!r:.60}")


def stored_time(value: Any) -> int | None:
    """Return a time.Time in Unix nanoseconds. None if it is not set, or too large."""
    time = go_time(value)
    if time is None or time.is_zero:
        return None
    return in_64_bits(time.unix_nanoseconds)


def in_64_bits(nanoseconds: int) -> int | None:
    """Return a time, or None if 64 bits can't hold it (before 1677 or after 2262)."""
    if -(2**63) < nanoseconds < 2**63:
        return nanoseconds
    return None


#: A point or comma that is not after seconds. Python reads the time `22.08` as 22:00:00.08.
_NO_FRACTION_OF_SECONDS = re.compile(r"(?<!:\d\d:\d\d)(?<!\d{6})[.,]")


def parse_time(value: Any) -> int | None:
    """Return the Unix nanoseconds of a time in ISO 8601, which is in UTC without a zone. None for any other value."""
    if not isinstance(value, str) or _NO_FRACTION_OF_SECONDS.search(value):
        return None
    try:
        moment = datetime.fromisoformat(value.removesuffix(" UTC"))  # as snapkit prints times
    except ValueError:
        return None
    if moment.tzinfo is None:
        moment = moment.replace(tzinfo=UTC)
    nanoseconds = (moment - EPOCH) // timedelta(microseconds=1) * MICROSECOND
    if rest := re.search(r"\.\d{6}(\d{1,3})", value):  # datetime has only microseconds
        nanoseconds += int(rest[1].ljust(3, "0"))
    return nanoseconds


def go_duration(nanoseconds: int) -> str:
    """Return a duration as Go prints it: `8h0m0s`, `1.5s`, `300ms`, `0s`."""
    if nanoseconds < 0:
        return f"-{go_duration(-nanoseconds)}"
    if nanoseconds == 0:
        return "0s"
    for unit, size in (("ns", 1), ("µs", MICROSECOND), ("ms", MILLISECOND)):
        if nanoseconds < size * 1_000:
            return f"{Decimal(nanoseconds) / size:f}{unit}"
    minutes, rest = divmod(nanoseconds, MINUTE)
    seconds = f"{Decimal(rest) / SECOND:f}s"
    if minutes >= 60:
        return f"{minutes // 60}h{minutes % 60}m{seconds}"
    if minutes:
        return f"{minutes}m{seconds}"
    return seconds


_DURATION = re.compile(r"(\d+(?:\.\d+)?|\.\d+)(ns|us|µs|ms|s|m|h)")
_UNITS = {"ns": 1, "us": MICROSECOND, "µs": MICROSECOND, "ms": MILLISECOND, "s": SECOND, "m": MINUTE, "h": HOUR}


def parse_duration(value: Any) -> int:
    """Return a duration in nanoseconds. The value is an integer or text as Go prints it (`8h0m0s`). None becomes 0."""
    if value is None or value == "":
        return 0
    if isinstance(value, int | float) and not isinstance(value, bool):
        return int(value)
    if isinstance(value, str):
        digits = value.removeprefix("-")
        parts = _DURATION.findall(digits)
        if digits == "0" or (parts and "".join(map("".join, parts)) == digits):
            total = sum(int(Decimal(number) * _UNITS[unit]) for number, unit in parts)
            if value.startswith("-"):
                return -total
            return total
    raise RecordError(f"The value is not a duration: {value!r:.60}")


# -- secrets


def hides_items(type_: Type, shape: Literal["map", "list"]) -> bool:
    """Whether to mask strings in the items of a map or list for which the schema has no type.

    These are the unknown fields of a struct, and all items where the schema expects something other than a map or list.
    A newer Nomad may store secrets there.
    """
    return type_.kind not in (shape, "any")


# -- Nomad's JSON


def to_json(value: Any, type_: Type, mask: Mask = None, secret: bool = False, depth: int = MAX_DEPTH) -> Any:
    """Return an unpacked value as in Nomad's JSON API.

    Bytes are base64, times are RFC 3339 (null if not set), and durations are integers. Fields are renamed or omitted
    as in Nomad. If a value does not have the type in the schema, its own type is used.
    With `secret`, all its strings are masked. It may have `depth` levels.
    """
    return json_plan(type_, secret).convert(value, mask, depth)


_PLANS: dict[tuple[Any, ...], JsonPlan] = {}  # at most two for each type in the schema


def json_plan(type_: Type, secret: bool = False) -> JsonPlan:
    """Return the plan for the values of a type. Get it once to convert many values."""
    key = (_signature(type_), secret)
    if key not in _PLANS:
        _PLANS[key] = JsonPlan(type_, secret)
    return _PLANS[key]


def _signature(type_: Type) -> tuple[Any, ...]:
    """Return the cache key of a type. Equal types can differ in `content`, which decides what is masked."""
    return type_.kind, type_.struct, type_.content, type_.element and _signature(type_.element)


class JsonPlan:
    """Converts the values of one type to Nomad's JSON. It consults the schema once per field, not once per value."""

    def __init__(self, type_: Type, secret: bool) -> None:
        self.type = type_
        self._secret = secret
        self._unchanged: set[type] = {int, bool, type(None)}  # the types of the values that need no conversion
        self._entries: dict[bytes, tuple[str | None, JsonPlan]] = {}  # the results of entry()

    def convert(self, value: Any, mask: Mask, depth: int = MAX_DEPTH) -> Any:
        """Convert an unpacked value, as `to_json()` describes."""
        if isinstance(value, dict):
            return self._map(value, mask, depth - 1)
        if isinstance(value, list):
            return self._list(value, mask, depth - 1)
        match value:
            case bytes() if len(value) <= MAX_CACHED_STRING:
                return _cached_string(self, value, mask)
            case bytes():
                return self._string(value, mask)
            case float() if value.is_integer() and abs(value) < 1e21:
                return int(value)  # Go prints 137, not 137.0, and only larger numbers with an exponent
            case float() if not math.isfinite(value):
                return str(value)  # JSON has no such number
            case msgpack.Timestamp():
                return str(go_time(value))
            case msgpack.ExtType():
                return to_json(value.data, Type("bytes"), mask, self._secret)
        return value

    def _map(self, value: dict[Any, Any], mask: Mask, depth: int) -> dict[str, Any]:
        """Convert a struct or a map. The loop sees nearly every value, so it has shortcuts around `convert()`."""
        if depth <= 0 and value:
            raise RecordError(f"The value is nested more than {MAX_DEPTH} levels deep")
        result = {}
        cached_entry = self._entries.get
        for key, item in value.items():
            name, plan = cached_entry(key) or self.entry(key)
            if name is None:
                continue
            item_type = type(item)
            if item_type in plan._unchanged:
                result[name] = item
            elif item_type is bytes and not item:
                result[name] = ""
            elif item_type is bytes and len(item) <= MAX_CACHED_STRING:
                result[name] = _cached_string(plan, item, mask)
            else:
                result[name] = plan.convert(item, mask, depth)
        return result

    def entry(self, key: Any) -> tuple[str | None, JsonPlan]:
        """Return the JSON name and the plan of a field or map entry. The name is None if the API omits the field."""
        if key in self._entries:
            return self._entries[key]
        name = _name(key)
        field = fields(self.type.struct).get(name)
        entry: tuple[str | None, JsonPlan]
        if field is None:
            entry = name, json_plan(entry_type(self.type, name), self._secret or hides_items(self.type, "map"))
        elif field.text_duration:
            entry = field.json, _TextDurationPlan(field.type, self._secret or field.secret)
        else:
            entry = field.json, json_plan(field.type, self._secret or field.secret)
        if isinstance(key, bytes) and len(key) <= MAX_CACHED_STRING and len(self._entries) < MAX_CACHED_KEYS:
            self._entries[key] = entry
        return entry

    def _list(self, value: list[Any], mask: Mask, depth: int) -> list[Any] | str:
        if self.type.kind == "bytes" and all(isinstance(item, int) and 0 <= item < 256 for item in value):
            return base64.b64encode(bytes(value)).decode()  # a Go slice of a named byte type, such as numalib's
        if depth <= 0 and value:
            raise RecordError(f"The value is nested more than {MAX_DEPTH} levels deep")
        convert = self.list_item.convert
        return [convert(item, mask, depth) for item in value]

    @cached_property
    def list_item(self) -> JsonPlan:
        """The plan of the items of a list."""
        return json_plan(self.type.element or ANY, self._secret or hides_items(self.type, "list"))

    def _string(self, value: bytes, mask: Mask) -> str | None:
        """Convert text, bytes or a time, which are all strings in msgpack. A secret is masked."""
        kind = self.type.kind
        if kind not in ("time", "bytes"):
            return shown_text(value, self.type, mask, self._secret or _is_container(self.type))
        if self._secret and mask is not None and value:
            return mask(value)
        if kind == "time":
            with suppress(RecordError):
                time = go_time(value)
                return None if time is None or time.is_zero else str(time)
        return base64.b64encode(value).decode()


_cached_string = lru_cache(maxsize=20_000)(JsonPlan._string)  # most strings occur in many records


class _TextDurationPlan(JsonPlan):
    """The plan of a duration that is a string in Nomad's JSON, such as `8h0m0s`."""

    def __init__(self, type_: Type, secret: bool) -> None:
        super().__init__(type_, secret)
        self._unchanged = set()

    def convert(self, value: Any, mask: Mask, depth: int = MAX_DEPTH) -> Any:
        if value == 0:
            return ""
        if isinstance(value, int):
            return go_duration(value)
        return super().convert(value, mask, depth)


def _is_container(type_: Type) -> bool:
    """Whether the schema has a struct, list or map. Text in its place may be a secret that was inside it."""
    return type_.kind in ("struct", "list", "map")


def from_json(value: Any, type_: Type) -> Any:
    """Convert a value from Nomad's JSON, so that `pack()` can write it. This is the inverse of `to_json()`.

    A struct gets all fields of the newest release. Missing fields get Go's zero value, and unknown fields are ignored.
    If a field can have any type, its numbers become floats, as on a server.
    """
    if value is None:
        if type_.kind in ("struct", "list", "map", "bytes", "any"):
            return None
        value = {"string": "", "bool": False, "time": "0001-01-01T00:00:00Z"}.get(type_.kind, 0)
    element = type_.element or ANY
    match type_.kind:
        case "struct":
            return _struct_from_json(_require(value, dict, type_), type_.struct)
        case "list":
            return [from_json(item, element) for item in _require(value, list, type_)]
        case "map":
            return {key.encode(): from_json(item, element) for key, item in _require(value, dict, type_).items()}
        case "any":
            return _any_from_json(value)
        case "string":
            return _require(value, str, type_).encode()
        case "bytes":
            return base64.b64decode(_require(value, str, type_))
        case "bool":
            return _require(value, bool, type_)
        case "time":
            return _time_from_json(_require(value, str, type_))
        case "duration":
            return parse_duration(value)
    number = _require(value, (int, float), type_)
    if type_.kind.startswith("float"):
        return float(number)
    if number != number // 1:  # also infinity
        raise RecordError(f"The value is not a {type_.kind}: {value!r:.60}")
    return int(number)


def _require(value: Any, expected: type | tuple[type, ...], type_: Type) -> Any:
    """Return the value, or raise RecordError if it has another type."""
    if not isinstance(value, expected) or (isinstance(value, bool) and expected is not bool):
        raise RecordError(f"The value is not a {type_.struct or type_.kind}: {value!r:.60}")
    return value


def _struct_from_json(value: Mapping[str, Any], struct: str) -> dict[bytes, Any]:
    record: dict[bytes, Any] = {}
    for name, field in fields(struct).items():
        item = value.get(field.json or name)
        if field.last or (not item and struct in OMIT_EMPTY):
            continue
        if item is None and field.nilable:
            record[name.encode()] = None
            continue
        if item is None and field.type.kind == "struct":  # in Go, only a pointer to a struct can be nil
            item = {}
        try:
            record[name.encode()] = from_json(item, field.type)
        except RecordError as error:
            raise error.at(f"{struct}.{name}") from error.__cause__
    return record


def _any_from_json(value: Any) -> Any:
    """Return a value without a type in the schema."""
    match value:
        case dict():
            return {key.encode(): _any_from_json(item) for key, item in value.items()}
        case list():
            return [_any_from_json(item) for item in value]
        case str():
            return value.encode()
        case bool() | None:
            return value
    return float(value)


def _time_from_json(value: str) -> bytes:
    """Return a time in UTC as Go's time.Time.MarshalBinary writes it."""
    time = parse_time(value)
    if time is None:
        raise RecordError(f"The value is not a time: {value!r:.60}")
    seconds, nanoseconds = divmod(time, SECOND)
    since_year_1 = (seconds + UNIX_EPOCH).to_bytes(8, "big", signed=True)
    return b"\1" + since_year_1 + nanoseconds.to_bytes(4, "big") + b"\xff\xff"


# -- all values in a record


class Item(NamedTuple):
    """An item of a struct, a map or a list."""

    name: str  # the key or field name as text. Empty in a list
    key: Any  # the key from `unpack()`, or the position in a list
    value: Any  # the value from `unpack()`
    type: Type  # the type in the schema
    field: Field | None  # the definition of the field. None in maps and lists, and for a field that the schema lacks


def items_of(value: Any, type_: Type) -> Iterator[Item]:
    """Yield the items of an unpacked struct, map or list with their types, and nothing for any other value."""
    element = type_.element or ANY
    if isinstance(value, list):
        for number, item in enumerate(value):
            yield Item("", number, item, element, None)
    elif isinstance(value, dict):
        known = fields(type_.struct)
        for key, item in value.items():
            name = _name(key)
            field = known.get(name)
            if field is None:
                yield Item(name, key, item, element, None)
            else:
                yield Item(name, key, item, field.type, field)


class Leaf(NamedTuple):
    """A value in a record that contains no other values."""

    path: str  # the path to it, with Nomad's field names: `TaskGroups[0].Tasks[1].Env.POOL`
    value: Any  # the value from `unpack()`
    type: Type  # the type in the schema
    secret: bool  # whether it is masked by default
    field: str = ""  # the field in the schema that contains it: `Task.Env`. Empty for keys of maps


def walk(value: Any, type_: Type, path: str = "", secret: bool = False) -> Iterator[Leaf]:
    """Yield the leaves of an unpacked value, and the keys of maps that are not Nomad's field names, in order.

    For a part of a record, `path` is where it was, and `secret` whether it is masked.
    """
    leaves: list[Leaf] = []
    _walk(value, type_, path, secret, "", MAX_DEPTH, leaves)
    return iter(leaves)


def _walk(value: Any, type_: Type, path: str, secret: bool, field: str, depth: int, leaves: list[Leaf]) -> None:
    """Append the leaves of a value."""
    if depth == 0:
        raise RecordError(f"The value is nested more than {MAX_DEPTH} levels deep")
    if isinstance(value, dict):
        known = fields(type_.struct)
        hidden = secret or hides_items(type_, "map")
        start = f"{path}." if path else ""
        for key, item in value.items():
            name = _name(key)
            place = start + name
            definition = known.get(name)
            if definition is None:
                leaves.append(Leaf(place, key, ANY, False))
                _walk(item, entry_type(type_, name), place, hidden, field, depth - 1, leaves)
            else:
                is_secret = secret or definition.secret
                _walk(item, definition.type, place, is_secret, f"{type_.struct}.{name}", depth - 1, leaves)
    elif isinstance(value, list):
        element, hidden = type_.element or ANY, secret or hides_items(type_, "list")
        for number, item in enumerate(value):
            _walk(item, element, f"{path}[{number}]", hidden, field, depth - 1, leaves)
    else:
        leaves.append(Leaf(path, value, type_, secret or _is_container(type_), field))


@lru_cache(maxsize=10_000, typed=True)
def _name(key: Any) -> str:
    """Return a key of an unpacked map as text."""
    if isinstance(key, bytes):
        return text(key)
    return str(key)


# -- parts of packed records, which are unpacked only on demand

_TEXTS = msgspec.msgpack.Decoder(list[str | None])
#: Decoders of a map, a list of maps, and a list. They leave the values packed.
FIELDS = msgspec.msgpack.Decoder(dict[str, msgspec.Raw])
_MAPS = msgspec.msgpack.Decoder(list[dict[str, msgspec.Raw]])
ITEMS = msgspec.msgpack.Decoder(list[msgspec.Raw])
#: The errors of msgspec for a value of another type, for text that is not UTF-8, and for deep nesting.
MSGSPEC_ERRORS = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)


def is_utf8_error(error: Exception) -> bool:
    """Whether msgspec has met a string that is not UTF-8. Since version 0.23, it has no separate class for this."""
    if isinstance(error, msgspec.DecodeError):
        return str(error).startswith("Invalid UTF-8")
    return isinstance(error, UnicodeDecodeError)


def split_map(data: Buffer) -> Mapping[str, Buffer]:
    """Return the fields of a msgpack map, each still packed."""
    try:
        return FIELDS.decode(data)
    except MSGSPEC_ERRORS:  # not a map, or a map with keys that are not UTF-8
        value = unpack(data)
        if not isinstance(value, dict):
            raise RecordError(f"The value is a {type(value).__name__} and not a map of fields") from None
        return dict(_entries_of_any_map(data))


def _entries_of_any_map(data: Buffer) -> Iterator[tuple[str, bytes]]:
    """Yield the keys of an intact msgpack map as text, with their packed values. The keys can have any type."""
    unpacker = msgpack.Unpacker(raw=True, strict_map_key=False, max_buffer_size=len(data))
    unpacker.feed(data)
    for _ in range(unpacker.read_map_header()):
        key = _name(unpacker.unpack())
        start = unpacker.tell()
        unpacker.skip()
        yield key, Opaque(memoryview(data)[start : unpacker.tell()])


def split_maps(records: Sequence[Buffer]) -> Sequence[Mapping[str, Buffer]]:
    """Return the fields of many msgpack maps, each still packed. This is faster than `split_map()` for each."""
    try:
        return _MAPS.decode(as_array(records))
    except MSGSPEC_ERRORS:
        return [split_map(record) for record in records]


def split_list(data: Buffer) -> Sequence[Buffer]:
    """Return the items of a msgpack array, each still packed."""
    try:
        return ITEMS.decode(data)
    except MSGSPEC_ERRORS as error:
        raise RecordError("The value is not an array") from error


def pick(data: Buffer, subset: Mapping[str, Sequence[str] | None]) -> dict[bytes, Any]:
    """Unpack some fields of a packed map, such as the ID and the Job's Version: `{"ID": None, "Job": ["Version"]}`."""
    picked: dict[bytes, Any] = {}
    packed_fields = split_map(data)
    for name in filter(subset.__contains__, packed_fields):  # in the order of the record
        packed, inner = packed_fields[name], subset[name]
        if inner is None or memoryview(packed) == NIL:
            picked[name.encode()] = unpack(packed)
        else:
            picked[name.encode()] = pick(packed, dict.fromkeys(inner))
    return picked


def as_array(packed: Sequence[Buffer], count: int | None = None) -> bytes:
    """Return packed values as one msgpack array, which is much faster to decode than each value alone.

    A buffer may also have several values, one after the other. Then `count` is the number of all values.
    """
    return b"".join([b"\xdd", (len(packed) if count is None else count).to_bytes(4, "big"), *packed])


def unpack_column(packed: Sequence[Buffer]) -> list[Any]:
    """Unpack many values at once."""
    values: list[Any] = unpack(as_array(packed))
    return values


def unpack_texts(array: Buffer) -> list[str | None]:
    """Unpack a msgpack array of strings."""
    with suppress(*MSGSPEC_ERRORS):  # text that is not UTF-8, or another value
        return _TEXTS.decode(array)
    values = unpack(array)
    for value in values:
        if not isinstance(value, bytes | None):
            raise RecordError(f"The value is not text: {value!r:.60}")
    return [None if value is None else text(value) for value in values]
