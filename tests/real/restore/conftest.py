from tests.restore.conftest import _closing, friday, killed  # noqa: F401
