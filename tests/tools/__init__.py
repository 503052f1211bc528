"""Programs that maintainers run by hand or in CI. They are not tests."""
