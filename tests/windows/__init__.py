"""The tests that run only on Windows. On Linux, `.ci/windows` runs them under Wine."""
