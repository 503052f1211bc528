"""The top-level names are the same for Python, for a type checker and in messages. See also `typed_program.py`."""

import ast
import inspect
from importlib import import_module
from pkgutil import resolve_name

import pytest

import snapkit
from tests.conftest import path_of
from tests.support.reference import documented_names


def test_a_type_checker_sees_each_name_as_exported():
    """`mypy --strict` needs `import NAME as NAME`, unless the literal part of `__all__` has the name."""
    exported = {}
    for node in ast.walk(ast.parse(inspect.getsource(snapkit))):
        if isinstance(node, ast.ImportFrom):
            exported |= {alias.asname: node.module for alias in node.names if alias.asname in (alias.name, "open")}
    assert exported == snapkit._LAZY


def test_each_function_and_class_is_defined_under_its_public_name():
    assert [name for name in snapkit._LAZY if getattr(snapkit, name).__name__ != name] == []


@pytest.mark.parametrize(("command", "function"), [("diff", "compare"), ("restore", "plan_restore")])
def test_a_package_with_the_name_of_a_command_names_its_function(command, function):
    assert f"`snapkit.{function}()`" in import_module(f"snapkit.{command}").__doc__


def test_the_name_of_a_command_leads_to_its_function_before_its_package_is_loaded(monkeypatch):
    monkeypatch.delattr(snapkit, "diff", raising=False)
    with pytest.raises(AttributeError, match=r"snapkit\.compare\(\)"):
        snapkit.diff("a.snap", "b.snap")


@pytest.mark.parametrize(
    ("tried", "function"),
    [
        ("load", "open"),
        ("read", "open"),
        ("save", "fetch"),
        ("report", "handout"),
        ("redact", "redact_snapshot"),
        ("overview", "cluster_overview"),
    ],
)
def test_a_name_from_a_command_or_another_library_leads_to_the_function(tried, function):
    with pytest.raises(AttributeError, match=rf"Use snapkit\.{function}\(\)"):
        getattr(snapkit, tried)


def test_verify_takes_its_file_as_src_or_as_source():
    path = path_of("v2.0.5/friday")
    assert snapkit.verify(source=path, level="archive").source == snapkit.verify(src=path, level="archive").source
    with pytest.raises(TypeError, match="source"):
        snapkit.verify(src=path, source=path)


def test_each_parameter_src_takes_the_keyword_source():
    """The call passes `src` by position too, so Python rejects it before the function runs."""
    checked = []
    for function in {snapkit.Client.restore, *map(resolve_name, documented_names())}:
        if inspect.isclass(function):
            function = function.__init__
        parameters = inspect.signature(function).parameters
        if "src" in parameters and parameters["src"].kind is inspect.Parameter.POSITIONAL_OR_KEYWORD:
            arguments = [None] * (list(parameters).index("src") + 1)
            with pytest.raises(TypeError, match="multiple values for argument 'src'"):
                function(*arguments, source=None)
            checked.append(function)
    assert {snapkit.verify, snapkit.apply_restore} <= set(checked)
