"""The one definition of colours and type."""

import pytest

from snapkit._internal.display import theme
from snapkit.analysis.health.job_states import NOT_FINE, STATES, JobHealth

ON_PAPER = ("ink", "soft", "down", "impaired-text", "on-healthy", "change", "good", "note")
TEXT_AND_BACKGROUND = [
    *((name, background) for name in ON_PAPER for background in ("paper", "wash")),
    *((f"on-{fill}", fill) for fill in ("down", "impaired", "healthy")),
    ("paper", "change"),
]


def luminance(colour):
    shares = [value / 255 for value in bytes.fromhex(colour[1:])]
    red, green, blue = (share / 12.92 if share <= 0.04045 else ((share + 0.055) / 1.055) ** 2.4 for share in shares)
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue


def contrast(first, second):
    darker, lighter = sorted([luminance(first), luminance(second)])
    return (lighter + 0.05) / (darker + 0.05)


@pytest.mark.parametrize("colours", [theme.LIGHT, theme.DARK], ids=["light", "dark"])
def test_text_is_readable_and_states_differ_in_lightness(colours):
    for text, background in TEXT_AND_BACKGROUND:
        assert contrast(colours[text], colours[background]) >= 4.5, (text, background)
    assert contrast(colours["down"], colours["impaired"]) > 2
    assert contrast(colours["impaired"], colours["healthy"]) > 1.3


def test_a_light_colour_identifies_its_dark_one():
    assert len(set(theme.LIGHT.values())) == len(theme.PALETTE)


@pytest.mark.parametrize("state", STATES)
def test_tones_agree_with_the_health_of_a_job(state):
    tone, word = theme.tone_of(state, False)
    assert word == {"recovering": "failing"}.get(state, state)
    assert (tone == "down") == JobHealth(state, "").is_critical
    assert (tone in ("down", "impaired")) == (state in NOT_FINE)
    assert theme.tone_of(state, True) == ("down", "down")


def test_both_style_sheets_define_every_colour_in_both_themes():
    for css in (theme.notebook_css(), theme.page_css()):
        for name, colour in theme.PALETTE.items():
            assert css.index(f"--sk-{name}:{colour.light};") < css.index(f"--sk-{name}:{colour.dark};")
