"""Types a suggested command into a shell as it is printed. Every program is a stand-in that only notes its arguments, and so is
`kill`, which the shell would run itself.

arguments_of("sudo mv 'a b' c && ssh cp2 sudo reboot", tmp_path) == [["mv", "a b", "c"], ["reboot"]]
"""

import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

AWKWARD = "-b c;touch x;#'ü`touch x`$(touch x) \\n"
"""As a member or a file may be called. Where it is not quoted it runs `touch`."""

_STAND_INS = r"""
exec 3>&1 1>/dev/null
note() { printf '%s\0' "$@" "" >&3; }
command_not_found_handle() { note "$@"; }
function /usr/local/bin/etcd { note etcd "$@"; }
sudo() { [ "$1" != -E ] || shift; note "$@"; }
ssh() { [ $# -gt 1 ] || note ssh "$1"; shift; (eval "$*"); }
PATH=/nowhere
enable -n kill exec source . cd trap umask ulimit
"""
_BEFORE_NOTE = re.compile(r"""((?:'[^']*'|"'"|[^'])*?)   # """)
_IN_TEXT = re.compile(r"`((?:sudo |ssh )?(?:backstay|kubectl|mkdir|chmod|mv|fuser) [^`]+)`")


def arguments_of(command: str, empty: Path) -> list[list[str]]:
    """Program and arguments of everything that `command` runs. It must be whole, run no `touch` and leave no file."""
    script = os.fsencode(f"{_STAND_INS}{command}\n")
    done = subprocess.run(["bash", "-c", script], cwd=empty, capture_output=True, check=False, timeout=60)
    assert done.stderr == b"", (command, done.stderr)
    assert not list(empty.iterdir()), command
    calls = [part.split("\0") for part in os.fsdecode(done.stdout).removesuffix("\0\0").split("\0\0")]
    assert calls != [[""]], command
    assert not [call for call in calls if call[0] == "touch"], command
    return calls


def without_note(line: str) -> str:
    """A printed command without the comment after it."""
    found = _BEFORE_NOTE.match(line)
    return found[1] if found else line


def commands_in(text: str) -> Iterator[str]:
    """The commands that a message names between backticks."""
    yield from _IN_TEXT.findall(text)
