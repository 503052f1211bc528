"""Records the names, options and keys that the user docs show, for `tests/public_api/test_previous_release.py`.

Run `python -m tests.tools.record_release` on the commit that is released, and empty `INTENDED` in that test.
"""

import re

import snapkit
from docs.python_names import MEMBERS
from docs.python_reference import entry
from tests.conftest import ROOT, path_of
from tests.public_api.surface import PARTS_OF, RECORDED, commands, parts_of_name
from tests.support.reference import documented_names

NOT_FOR_USERS = ("design", "maintenance", "style", "testing")
WITH_JSON = (
    "overview wednesday.snap",
    "inspect wednesday.snap",
    "verify thursday.snap",
    "search wednesday.snap stratum",
    "sizes wednesday.snap",
    "who wednesday.snap",
    "why payments/payments monday.snap tuesday.snap",
    "triage tuesday.snap wednesday.snap",
    "diff tuesday.snap wednesday.snap",
    "timeline tuesday.snap wednesday.snap",
    "history acl_policies/anonymous tuesday.snap wednesday.snap",
    "log ../who-did-it/server",
    "fleet check *.snap",
    "fleet list *.snap",
)


def shown_words():
    """Return the words in the code of the user docs."""
    pages = [ROOT / "README.md", *(page for page in ROOT.glob("docs/**/*.md") if page.stem not in NOT_FOR_USERS)]
    return words_in_code("\n".join(page.read_text(encoding="utf-8") for page in pages))


def words_in_code(text):
    return set(re.findall(r"\w+", " ".join(re.findall(r"```.+?```|`[^`\n]+`", text, re.S))))


def listed_parts(name):
    """Return the parameters and the members that the entry of a name in the Python reference shows."""
    members = MEMBERS.get(name.rpartition(".")[2], "").split()
    words = words_in_code(entry(name))
    listed = set()
    for part in parts_of_name(name):
        member, _, parameter = part.removesuffix("=").rpartition(".")
        if not part.endswith("="):
            is_listed = part in members
        else:
            is_listed = parameter in words and (not member or member in members)
        if is_listed:
            listed.add(part)
    return listed


def lines():
    with snapkit.open(path_of("every-table/every-table")) as snapshot:
        tables = list(snapshot.tables.index)
    subjects = {"name": documented_names(), "command": commands(), "json": WITH_JSON, "table": tables}
    words = shown_words()
    for kind, parts_of in PARTS_OF.items():
        for subject in subjects[kind]:
            parts = listed_parts(subject) if kind == "name" else parts_of(subject)
            if kind != "command":  # Its help shows every option.
                parts = {part for part in parts if words.issuperset(re.findall(r"\w+", part))}
            yield f"{kind}\t{subject}\t{' '.join(sorted(parts))}".rstrip()


if __name__ == "__main__":
    RECORDED.write_text("".join(f"{line}\n" for line in lines()), encoding="utf-8")
