"""Formats dates and times. Nothing here converts between time zones: pass UTC to a format that ends with `Z`."""

from datetime import date, datetime

# Patterns for strftime(), for whole columns of pandas and Arrow.
DATE = "%Y-%m-%d"
ISO_WITHOUT_ZONE = "%Y-%m-%dT%H:%M:%S"
ISO_UTC = f"{ISO_WITHOUT_ZONE}Z"
TIME_WITHOUT_YEAR = "%m-%d %H:%M:%S"


def format_time(moment: datetime, *, seconds: bool = True) -> str:
    """Return a time without its time zone: `2026-11-23 22:08:21`."""
    return f"{moment:%Y-%m-%d %H:%M:%S}" if seconds else f"{moment:%Y-%m-%d %H:%M}"


def format_timestamp(nanoseconds: int | None) -> str:
    """Return Unix nanoseconds as a table shows them: `2026-11-23 22:08:21.500000001+00:00`. Empty for None."""
    if nanoseconds is None:
        return ""
    import pandas as pd

    return str(pd.Timestamp(nanoseconds, tz="UTC"))


def format_date(day: date) -> str:
    """Return `2026-11-23`."""
    return format(day, DATE)


def format_day(day: date) -> str:
    """Return `23 Nov`."""
    return f"{day.day} {day:%b}"


def format_clock(moment: datetime, *, seconds: bool = True) -> str:
    """Return the time of day: `22:08:21`."""
    return f"{moment:%H:%M:%S}" if seconds else f"{moment:%H:%M}"


def format_iso(moment: datetime, *, zone: bool = True) -> str:
    """Return ISO 8601 in whole seconds: `2026-11-23T22:08:21Z`."""
    return format(moment, ISO_UTC if zone else ISO_WITHOUT_ZONE)


def format_iso_exact(moment: datetime, timespec: str = "auto") -> str:
    """Return ISO 8601 with the time's own fraction and time zone: `2026-11-23T22:08:21.500000Z`."""
    return moment.isoformat(timespec=timespec).replace("+00:00", "Z")


def format_for_file_name(moment: datetime) -> str:
    """Return `20261123T220821Z`."""
    return f"{moment:%Y%m%dT%H%M%SZ}"
