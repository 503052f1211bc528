"""Advice names only functions, commands, checks, parameters, buttons and pages that exist."""

import pytest

from tests.support.advice_names import Message, messages, wrong_names


def test_each_name_in_a_message_exists():
    found = list(messages())
    assert {each.file.rpartition(".")[2] for each in found if "snapkit" in each.text} == {"py", "toml", "html"}
    assert [(each.file, name) for each in found for name in wrong_names(each)] == []


@pytest.mark.parametrize(
    ("template", "right", "wrong", "place"),
    [
        ("write it with {}()", "recover", "write_files", ()),  # It exists, but is not public.
        ("call the wizard's method {}()", "to_html", "restart", ("", "wizard")),
        ("call the wizard's method {}()", "to_html", "recover", ("", "wizard")),
        ("use `snapkit.{}(FILE)`", "verify", "check_file", ()),
        ("`snap.{}()` decrypts them", "unlock", "decrypt", ()),
        ("see `Outcome.{}`", "journal", "log", ()),
        ("use `resume_restore(client, journal, {}=True)`", "restart_lost", "overwrite", ()),
        ("call resume_restore() with {}=True", "raise_index", "overwrite", ()),
        ("create the wizard with {}=True", "allow_changes", "raise_index", ()),
        ("pass {}=True", "overwrite", "clobber", ()),
        ("run `snapkit {} FILE`", "verify", "validate", ()),
        ("run `snapkit fleet {} DIR`", "list", "ls", ()),
        ("run `snapkit verify FILE {}`", "--json", "--resume", ()),
        ("run `{{resume_command}} {}`", "--restart-lost", "--restart", ()),
        ("add {}", "--overwrite", "--clobber", ()),
        ("{} shows it", "--json", "--reveal", ("cli/commands/inspect.py",)),
        ("accept {}.", "check.job-unknown", "check.job-unseen", ()),
        ("use the runbook {}", "lost-quorum", "lost-leader", ()),
        ("set `{} = True`", "raise_index", "raise", ("", "runbook")),
        ("Set `{}`, and run all cells", "data_dirs", "data_dir", ("runbooks/lost_quorum.py",)),
        ("Run the cell “{}”", "Restart jobs", "Restart", ("", "runbook")),
        ("click “{}”", "I have seen the processes", "I have seen them", ("", "wizard")),
        ("see docs/{}", "runbooks.md", "runbook.md", ()),
        ("see docs/procedures.md#{}", "restart-an-agent", "restart-a-client", ()),
    ],
)
def test_a_planted_fault_is_found(template, right, wrong, place):
    assert wrong_names(Message(template.format(right), *place)) == []
    (found,) = wrong_names(Message(template.format(wrong), *place))
    assert wrong in found
