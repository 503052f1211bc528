"""Carries text from a record to the place where it is shown, so that no sentence can leak it on the way."""

from __future__ import annotations

from dataclasses import dataclass, field

from snapkit.report.html import brief
from snapkit.schema.credentials import Mask, mask_credentials
from snapkit.snapshot.secrets import masker

_MASK = masker()


@dataclass(frozen=True, slots=True, repr=False)
class Excerpt:
    """Text from a record, with some words of ours around it.

    It is no `str`: an f-string and `str()` give the masked text, and `join()` refuses it. Show it with `shown()`, and
    use `real` only to judge and compare. What is cut from a sensitive field is as sensitive as the field, so it is
    masked as a whole unless you say `public=True`.
    """

    words: str  # such as `contacts {}`, with a place for the value
    value: str = ""
    #: Whether output shows the field that the value is from. Then only the credentials in it are masked.
    public: bool = field(default=False, compare=False)
    free_text: bool = field(default=False, compare=False)  # whether random text in a public value is a credential

    @property
    def real(self) -> str:
        """The text with its secrets."""
        return self.shown(None)

    def shown(self, mask: Mask, most: int | None = None) -> str:
        """Return the text for output. The value is shortened to `most` characters after it is masked."""
        value = self.value
        if self.public:
            value = mask_credentials(value, mask, free_text=self.free_text)
        elif value and mask is not None:
            value = mask(value.encode(errors="replace"))
        return self.words.replace("{}", value if most is None else brief(value, most))

    def __repr__(self) -> str:
        return self.shown(_MASK)


def message_of(text: str) -> Excerpt | None:
    """Return a message that somebody wrote as the end of a sentence. None if it is empty."""
    return Excerpt(" ({})", text, public=True, free_text=True) if text else None
