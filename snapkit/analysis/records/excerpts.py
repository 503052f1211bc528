"""Wraps text from a record until it is displayed, so that a message can't leak it unmasked."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import cast

from snapkit._internal.opaque import Opaque
from snapkit._internal.schema.credentials import Mask, mask_credentials
from snapkit._internal.shortening import shorten
from snapkit.snapshot.secrets import masker

_MASK = masker()
QUOTED = '"{}"'  # the template for a message that is the only detail of an action


@dataclass(frozen=True, slots=True, repr=False)
class Excerpt:
    """A value from a record, with a template for displaying it.

    It is not a `str`: an f-string and `str()` return the masked text, and `join()` rejects it. Display it with
    `shown()`, and use `real` only in rules and comparisons. A substring of a sensitive field is as sensitive as the
    field, so it is fully masked unless you pass `public=True`.
    """

    words: str  # the template, such as `contacts {}`
    _value: str | Opaque = ""  # stored as `Opaque`, because pandas and `dataclasses.asdict()` read the fields
    #: Whether the value comes from a field that is not secret. If so, only the credentials in it are masked.
    public: bool = field(default=False, compare=False)
    free_text: bool = field(default=False, compare=False)  # whether random-looking strings in a public value are masked

    def __post_init__(self) -> None:
        if isinstance(self._value, str):
            object.__setattr__(self, "_value", Opaque(self._value.encode(errors="surrogatepass")))

    @property
    def value(self) -> str:
        """The unmasked value."""
        return cast("Opaque", self._value).decode(errors="surrogatepass")

    @property
    def real(self) -> str:
        """The text with secrets revealed."""
        return self.shown(None)

    def shown(self, mask: Mask, limit: int | None = None) -> str:
        """Return the text for output. The value is truncated to `limit` characters after it is masked."""
        value = self.value
        if self.public:
            value = mask_credentials(value, mask, free_text=self.free_text)
        elif value and mask is not None:
            value = mask(value.encode(errors="replace"))
        return self.words.replace("{}", value if limit is None else shorten(value, limit))

    def __repr__(self) -> str:
        return self.shown(_MASK)


def message_of(text: str, template: str = " ({})") -> Excerpt | None:
    """Return a user's message for the end of a summary, by default in parentheses; None if it is empty."""
    return Excerpt(template, text, public=True, free_text=True) if text else None
