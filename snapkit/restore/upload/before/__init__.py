"""The steps before an upload: open the journal, confirm, save the state, and raise the index."""
