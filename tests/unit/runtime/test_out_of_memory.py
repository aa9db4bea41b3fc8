"""A lack of memory is never blamed on the file that was being read or written."""

import errno
from pathlib import Path

from backstay import errors
from backstay.cli.error_handler import describe
from backstay.durable.os_errors import target_error
from backstay.runtime.workers import unexpected
from backstay.snapshot.opened.mapped_files import source_error


def test_every_translation_of_an_os_error_reports_a_lack_of_memory() -> None:
    problem, file = OSError(errno.ENOMEM, "Cannot allocate memory"), Path("snapshot.db")
    translated = [target_error(problem, file), source_error(problem, file), describe(problem), unexpected(problem)]
    translated += [describe(MemoryError()), unexpected(MemoryError())]
    assert {error.kind for error in translated} == {errors.MemoryExhausted.kind}
