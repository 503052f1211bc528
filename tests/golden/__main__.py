"""Write the golden files again. Read their diff before you commit it."""

from tests.golden.transcripts import STORIES, record

for story in STORIES:
    story.golden_file.write_text(record(story), encoding="utf-8")
    print(f"Wrote {story.golden_file}")
