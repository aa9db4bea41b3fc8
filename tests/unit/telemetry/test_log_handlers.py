"""The file of the diagnostic log is bounded and private, and no line has a secret."""

import logging
from pathlib import Path

import pytest

from backstay.telemetry.log_handlers import BoundedFileHandler, RedactingFormatter
from backstay.telemetry.redaction import redact, register_variables


def record(message: str) -> logging.LogRecord:
    return logging.LogRecord("backstay.test", logging.INFO, "", 0, message, (), None)


def test_two_writers_share_a_bounded_log_that_has_the_newest_lines(tmp_path: Path) -> None:
    writers = [BoundedFileHandler(tmp_path / "run.log", file_bytes=1000) for _ in range(2)]
    for number in range(500):
        writers[number % 2].handle(record(str(number)))
    files = sorted(tmp_path.iterdir(), reverse=True)
    assert [file.name for file in files] == ["run.log.3", "run.log.2", "run.log.1", "run.log"]
    assert all(file.stat().st_size < 1100 and file.stat().st_mode & 0o777 == 0o600 for file in files)
    numbers = [int(line.split()[-1]) for file in files for line in file.read_text().splitlines()]
    assert numbers == list(range(numbers[0], 500))


def test_a_link_is_not_followed_and_the_failure_is_quiet(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "run.log").symlink_to(tmp_path / "other")
    handler = BoundedFileHandler(tmp_path / "run.log")
    handler.handle(record("line"))
    assert handler.failure is not None and not (tmp_path / "other").exists()
    assert capsys.readouterr().err == ""


def test_a_message_is_one_line_without_control_characters() -> None:
    assert RedactingFormatter().format(record("a\nb\x1b[2J")).endswith(r"test: a\nb\x1b[2J")


@pytest.mark.parametrize(
    "text",
    [
        "sftp://user:CANARY@host/path",
        "https://user:a@b/CANARY@host",
        "az://container/path?sv=1&sig=CANARY",
        "`https://hooks.example/services/CANARY` refused",
        "AGE-SECRET-KEY-1CANARY",
        "BACKSTAY-SIGNING-KEY-CANARY",
        "-----BEGIN EC PRIVATE KEY-----\nCANARY\n-----END EC PRIVATE KEY-----",
        "Authorization: Bearer xxCANARYxx",
        "eyJhbGc.CANARY.sig",
        "--password=CANARY",
        '{"SecretAccessKey": "a CANARY"}',
    ],
)
def test_a_secret_is_recognised_by_its_form(text: str) -> None:
    assert "CANARY" not in redact(text)


def test_a_secret_is_recognised_by_its_variable_but_a_path_stays() -> None:
    register_variables({"BACKSTAY_SMTP_PASSWORD": "open/sesame", "AWS_WEB_IDENTITY_TOKEN_FILE": "/run/identity"})
    assert (
        redact("open/sesame open%2Fsesame /run/identity s3://bucket/etcd") == "*** *** /run/identity s3://bucket/etcd"
    )
