"""Inputs that are too costly to make for each job. They lie among the tools, and no job changes them."""
from .places import content

# A node fetches a mapped file above 128 MiB only where it is touched.
HUGE, HUGE_BYTES = "$tools/huge", 130 << 20
# The operation view-sum reads these parts of a file.
BEGINNING_BYTES, STRIDE_BYTES, PAGE_BYTES = 1 << 20, 4 << 20, 4096
# A node may use so many files at home.
FILE_LIMIT = 4096
SHARDS, SHARD_COUNT = "$tools/shards", FILE_LIMIT + 100


def prepare_files(tools):
    with open(tools / "huge", "wb") as file:
        file.write(content("huge", BEGINNING_BYTES))
        for offset in range(STRIDE_BYTES, HUGE_BYTES, STRIDE_BYTES):
            file.seek(offset)
            file.write(content(f"huge {offset}", PAGE_BYTES))
        file.truncate(HUGE_BYTES)
    (tools / "shards").mkdir()
    for number in range(SHARD_COUNT):
        (tools / "shards" / str(number)).write_text(f"shard {number}")
