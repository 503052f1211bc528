from tests.runbooks.conftest import operator  # noqa: F401
