"""The kinds of findings of the bbolt check."""

from backstay.errors import findings
from backstay.errors.findings import Severity

_OTHER_COPY = "use another copy of this file, or another backup"

META_INVALID = findings.declare(
    "bbolt-meta-invalid",
    Severity.WARNING,
    "One of the two meta pages at the start of the database is damaged. etcd and backstay use the other one, which may describe a "
    "slightly older state of the database.",
    "use another copy of the file if you have one; this damage alone does not prevent a restore",
)
FILE_TRUNCATED = findings.declare(
    "bbolt-truncated",
    Severity.ERROR,
    "The file is shorter than its header says. etcd and its tools can crash on such a file with SIGBUS.",
    "if this file is a copy, copy the original again; if the original is incomplete too, use another backup",
)
PAGE_DAMAGED = findings.declare(
    "bbolt-page-damaged",
    Severity.ERROR,
    "A page of the database cannot be decoded: its number, type, size or list of entries is wrong.",
    _OTHER_COPY,
)
PAGE_UNPACKED = findings.declare(
    "bbolt-page-unpacked",
    Severity.WARNING,
    "A page of the database is probably damaged: it has gaps between its entries. Some entries may be missing.",
    _OTHER_COPY,
)
PAGE_SHARED = findings.declare(
    "bbolt-page-shared",
    Severity.ERROR,
    "A page of the database is used twice, or is in use although it is listed as free. If etcd starts on this file, its "
    "next write can destroy data.",
    _OTHER_COPY,
)
KEY_ORDER = findings.declare(
    "bbolt-key-order",
    Severity.ERROR,
    "Keys in the database are not sorted, so etcd does not find some of them; newer releases panic on such a file.",
    _OTHER_COPY,
)
KEY_SIZE = findings.declare(
    "bbolt-key-size",
    Severity.ERROR,
    "The database has a key that is empty or longer than 32,768 bytes. etcd never writes such keys.",
    _OTHER_COPY,
)
SINGLE_CHILD = findings.declare(
    "bbolt-single-child",
    Severity.WARNING,
    "An inner page of the database refers to fewer than two other pages. `bbolt check` accepts this, but etcd can panic "
    "when it deletes a key there.",
    "create a new database from this file: `backstay snapshot restore FILE --data-dir DIR`. If the file is a copy of "
    "`member/snap/db`, add --skip-hash-check",
)
FREELIST_DAMAGED = findings.declare(
    "bbolt-freelist-damaged",
    Severity.ERROR,
    "The database's list of free pages is damaged: it cannot be decoded, contains a page twice, or contains a page that does not "
    "exist.",
    "create a new database from this file: `backstay snapshot restore FILE --data-dir DIR`. If the file is a copy of "
    "`member/snap/db`, add --skip-hash-check",
)
PAGE_LOST = findings.declare(
    "bbolt-page-lost",
    Severity.ERROR,
    "A page of the database is neither in use nor in the list of free pages, so its space is wasted.",
    "create a new database from this file: `backstay snapshot restore FILE --data-dir DIR`. If the file is a copy of "
    "`member/snap/db`, add --skip-hash-check",
)
BUCKET_DAMAGED = findings.declare(
    "bbolt-bucket-damaged",
    Severity.ERROR,
    "The header of a bucket (a table in etcd's database) cannot be decoded, so the keys in this bucket cannot be read.",
    _OTHER_COPY,
)
MORE = findings.declare(
    "bbolt-more",
    Severity.ERROR,
    "The file has more problems than the report lists.",
    _OTHER_COPY,
)
