"""Code that the tests share: agents, sample archives and runners."""
