"""The formatter and file handler for the diagnostic log. Both are documented in docs/reference/log.md."""

import contextlib
import ctypes
import fcntl
import json
import logging
import os
from datetime import UTC, datetime
from pathlib import Path

from backstay.telemetry.log import FIELDS
from backstay.telemetry.redaction import redact

FILE_BYTES = 4 << 20
OLD_FILES = 3
RESERVED_BYTES = 128 << 10

_FALLOC_FL_KEEP_SIZE = 1
_ESCAPES = {code: repr(chr(code))[1:-1] for code in (*range(0x20), *range(0x7F, 0xA0))}


class RedactingFormatter(logging.Formatter):
    """Formats a log record as a single line of text or JSON, with secrets redacted. Exception details are omitted
    because they may contain etcd values.
    """

    def __init__(self, *, as_json: bool = False) -> None:
        super().__init__()
        self._as_json = as_json

    def format(self, record: logging.LogRecord) -> str:
        time = datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
        level = record.levelname.lower()
        logger = record.name.removeprefix("backstay.")
        fields = [f"{name}={value}" for name, value in getattr(record, FIELDS, {}).items()]
        message = redact(" ".join([record.getMessage(), *fields]))
        if self._as_json:
            return json.dumps({"level": level, "event": "log", "time": time, "logger": logger, "message": message})
        return f"{time} [{record.process}] {level:5} {logger}: {message.translate(_ESCAPES)}"


class BoundedFileHandler(logging.Handler):
    """A log handler that appends to a file readable only by its owner and rotates it to `NAME.1`, `NAME.2` and so on.

    Unlike `RotatingFileHandler`, it allows several processes to share the file, and write failures do not affect the
    running command.
    """

    def __init__(self, path: Path, *, file_bytes: int = FILE_BYTES) -> None:
        super().__init__()
        self.path = path
        self.failure: OSError | None = None
        """The error from the most recent write, or None if it succeeded."""
        self._file_bytes = file_bytes
        self._fallocate = getattr(ctypes.CDLL(None), "fallocate64", None)
        self.setFormatter(RedactingFormatter())

    def emit(self, record: logging.LogRecord) -> None:
        try:
            self._append(f"{self.format(record)}\n".encode(errors="backslashreplace"))
        except OSError as problem:
            self.failure = problem
        except Exception:
            self.handleError(record)
        else:
            self.failure = None

    def _append(self, line: bytes) -> None:
        descriptor = self._open()
        try:
            os.write(descriptor, line)
            size = os.fstat(descriptor).st_size
            if size >= self._file_bytes:
                self._rotate(descriptor)
            else:
                self._reserve_space(descriptor, size)
        finally:
            os.close(descriptor)

    def _open(self) -> int:
        """Open the log file. It is reopened for every line because another process may have rotated it."""
        return os.open(self.path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK, 0o600)

    def _reserve_space(self, descriptor: int, size: int) -> None:
        """Preallocate blocks beyond the end of the file so that the log can still record that the disk is full."""
        if self._fallocate is not None:
            self._fallocate(descriptor, _FALLOC_FL_KEEP_SIZE, ctypes.c_int64(size), ctypes.c_int64(RESERVED_BYTES))

    def _rotate(self, descriptor: int) -> None:
        with contextlib.suppress(BlockingIOError, FileNotFoundError):  # Another process is already rotating the file.
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            if not os.path.samestat(os.fstat(descriptor), self.path.stat()):
                return
            for number in range(OLD_FILES, 1, -1):
                with contextlib.suppress(FileNotFoundError):
                    os.replace(f"{self.path}.{number - 1}", f"{self.path}.{number}")
            os.replace(self.path, f"{self.path}.1")
            os.close(self._open())
