"""Defines the colours and the type of the report, the displays, the widgets and the charts.

A colour has one meaning everywhere. The fills of states differ in lightness, so that colour-blind readers and
black-and-white printers tell them apart. In CSS, each value is a variable, such as `var(--sk-down)`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal, NamedTuple, TypeAlias


class Colour(NamedTuple):
    """A colour in both themes, as `#rrggbb`."""

    light: str
    dark: str


#: No two light values are equal, because a chart finds its dark colours by them.
PALETTE: Mapping[str, Colour] = {
    "paper": Colour("#ffffff", "#14171c"),  # the background
    "wash": Colour("#f4f5f8", "#1c2027"),  # the background of a tile, a column or a command
    "rule": Colour("#dcdfe6", "#313742"),  # a line between rows
    "faint": Colour("#9aa1ae", "#6b7381"),  # an outline; too pale for text
    "soft": Colour("#565e6d", "#a6aebc"),  # secondary text
    "ink": Colour("#1b1f27", "#eceef2"),  # text
    "down": Colour("#b42318", "#ff9485"),  # a fill, and text
    "on-down": Colour("#fffefe", "#2a0905"),
    "impaired": Colour("#f4b63f", "#87620d"),  # a fill
    "on-impaired": Colour("#3a2800", "#fff6df"),
    "impaired-text": Colour("#8a5a00", "#e9bb55"),
    "healthy": Colour("#cde7ea", "#1d3a42"),  # the quietest fill
    "on-healthy": Colour("#175661", "#9fd6de"),  # also readable on paper
    "change": Colour("#5b3fc4", "#b5a4ff"),  # a change to the cluster, and never a state
    "good": Colour("#1f7040", "#6fcf8e"),  # text: a step succeeded, or something was added
    "note": Colour("#2a62b3", "#82b1ff"),  # text: a remark, or a step in progress
}
LIGHT: Mapping[str, str] = {name: colour.light for name, colour in PALETTE.items()}
DARK: Mapping[str, str] = {name: colour.dark for name, colour in PALETTE.items()}

#: Font sizes in pixels. `label` is for text inside a picture.
SIZES: Mapping[str, int] = {"headline": 30, "answer": 18, "fact": 15, "small": 13, "label": 12}
#: Font families, the preferred one first. None is embedded. matplotlib always has DejaVu.
SANS = ("Inter", "Segoe UI", "Helvetica Neue", "Roboto", "Liberation Sans", "Arial", "DejaVu Sans")
MONO = ("Menlo", "Consolas", "Liberation Mono", "DejaVu Sans Mono")

#: The ancestors of an output in a dark JupyterLab and in a dark VS Code.
_DARK_HOSTS = ('[data-jp-theme-light="false"]', ".vscode-dark", '[data-vscode-theme-kind="vscode-high-contrast"]')
#: VS Code puts widgets on white in every theme.
_ON_WHITE = ".cell-output-ipywidget-background *"

#: How a job's state is drawn. `idle` is an outline, and `absent` is nothing.
Tone: TypeAlias = Literal["down", "impaired", "healthy", "idle", "absent"]
_TONES: Mapping[str, Tone] = {
    "failed": "down",
    **dict.fromkeys(("healthy", "deploying"), "healthy"),
    **dict.fromkeys(("scheduled", "finished", "scaled down", "stopped"), "idle"),
    "absent": "absent",
}


def tone_of(state: str, is_down: bool) -> tuple[Tone, str]:
    """Return the tone of a job's state in `health()`, and the word for it in a picture."""
    if is_down:
        return "down", "down"
    if state == "recovering":  # Nomad tries again, but nothing shows that this will help.
        return "impaired", "failing"
    return _TONES.get(state, "impaired"), state


def notebook_css(selector: str = ".sk") -> str:
    """Return the rules that define the variables on a selector, and follow the theme of the notebook."""
    in_dark_hosts = f":is({','.join(_DARK_HOSTS)}) :is({selector}):not({_ON_WHITE})"
    return f"{selector}{{{_type_variables()}{_colour_variables(LIGHT)}}}{in_dark_hosts}{{{_colour_variables(DARK)}}}"


def page_css() -> str:
    """Return the rules that define the variables on a page, and follow the reader's theme. Paper is always light."""
    light = f":root{{{_type_variables()}{_colour_variables(LIGHT)}}}"
    dark = f":root{{{_colour_variables(DARK)}}}"
    return f"{light}@media screen and (prefers-color-scheme:dark){{{dark}}}"


def text_colour(name: str) -> str:
    """Return a CSS colour for text that needs no style sheet, and is readable in both themes.

    It lies between the light and the dark value, and is mixed with the colour of the text around it.
    """
    light = bytes.fromhex(LIGHT[name][1:])
    dark = bytes.fromhex(DARK[name][1:])
    middle = bytes((first + second) // 2 for first, second in zip(light, dark, strict=True))
    return f"color-mix(in srgb,#{middle.hex()} 65%,currentColor)"


def _colour_variables(colours: Mapping[str, str]) -> str:
    return "".join(f"--sk-{name}:{value};" for name, value in colours.items())


def _type_variables() -> str:
    sizes = "".join(f"--sk-{name}:{size}px;" for name, size in SIZES.items())
    sans = ",".join(f"'{family}'" for family in SANS)
    mono = ",".join(f"'{family}'" for family in MONO)
    return f"{sizes}--sk-sans:{sans},sans-serif;--sk-mono:{mono},monospace;"
