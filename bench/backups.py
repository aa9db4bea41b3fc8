"""Backups of a running etcd and their restores, beside etcd's own tools: `python -m bench.backups [--write]`.

Needs the same as `bench.files`.
"""

import sys

from bench import cells_objects, files, table

INTRODUCTION = f"""## Backups and restores

etcd's tools only copy a file, whereas backstay also verifies, sorts, compresses and encrypts the records. The test values are
random, so compression does not reduce their size.

{table.COLUMNS}
"""

if __name__ == "__main__":
    sys.exit(files.main(sys.argv[1:], "backups", {"points": cells_objects.points}, INTRODUCTION))
