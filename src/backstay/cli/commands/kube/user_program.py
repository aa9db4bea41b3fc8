"""Runs the user's shell or command for `kube shell`.

On a control-plane host, shell startup files often point KUBECONFIG at the real cluster, so a user who believes they are
browsing a backup could modify that cluster. To prevent this, the environment variables are set again after the startup
files have run, and only known shells are used. Tools such as direnv can still change KUBECONFIG later, so the prompt
shows the backup's name only while KUBECONFIG still points to the backup.
"""

import asyncio
import contextlib
import re
import shlex
import shutil
import signal
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.durable.os_errors import translated

REDIRECTING = ("KUBERNETES_MASTER", "HELM_KUBEAPISERVER", "HELM_KUBECONTEXT", "HELM_KUBETOKEN", "HELM_KUBECAFILE")
"""Environment variables that would override the kubeconfig."""
_FROM_THE_TERMINAL = (signal.SIGINT, signal.SIGQUIT)
"""Signals that the terminal also delivers to the child process, which decides whether to exit."""
_KILLED = 128
_KNOWN_SHELLS = ("bash", "zsh", "fish", "sh", "dash", "ash")
_WITHOUT_ALIASES = (
    "for name in kubectl k oc helm k9s; do\n    case $(alias $name 2>/dev/null) in "
    '*--kube*|*--context*|*KUBECONFIG*|*sudo*|*microk8s*)\n        unalias $name; echo "The alias $name is disabled '
    'in this shell because it could reach a real cluster." >&2\n    esac\ndone\n'
)
_EXPANDING_PROMPTS = {"bash": "shopt -s promptvars", "zsh": "setopt prompt_subst"}
_ELSEWHERE = "(NOT THE BACKUP) "
_UNSAFE_IN_A_PROMPT = re.compile(r"[^\w.:@+-]", re.ASCII)


class Program(NamedTuple):
    """A command line and the complete environment to run it in."""

    words: Sequence[str]
    environment: Mapping[str, str]


def with_variables(words: Sequence[str], environment: Mapping[str, str], variables: Mapping[str, str]) -> Program:
    """Return a `Program` with `variables` added to its environment and any kubeconfig overrides removed."""
    kept = {name: value for name, value in environment.items() if name not in REDIRECTING}
    return Program(words, {**kept, **variables})


def is_shell(words: Sequence[str]) -> bool:
    """Check whether a command starts a known shell without arguments. Such a shell is interactive and reads startup
    files. An empty command means the user's default shell.
    """
    return not words or (len(words) == 1 and Path(words[0]).name in _KNOWN_SHELLS)


def shell(
    words: Sequence[str], environment: Mapping[str, str], variables: Mapping[str, str], context: str, private: Path
) -> Program:
    """Return a `Program` that starts a shell with `context` in its prompt. Any startup files are written to the
    `private` directory.

    The shell is taken from `words`, or from $SHELL if `words` is empty. An unknown shell is replaced with bash or
    /bin/sh.
    """
    path = shutil.which(words[0] if words else environment.get("SHELL", ""), path=environment.get("PATH"))
    if path is None or Path(path).name not in _KNOWN_SHELLS:
        path = shutil.which("bash", path=environment.get("PATH")) or "/bin/sh"
    name, prompt = Path(path).name, f"({_UNSAFE_IN_A_PROMPT.sub('_', context)}) "
    exports = "".join(f"export {variable}={shlex.quote(value)}\n" for variable, value in variables.items())
    in_force = "".join(f"${variable}" for variable in ("KUBECONFIG", *REDIRECTING))
    is_ours = f'test "{in_force}" = {shlex.quote(variables["KUBECONFIG"])}'
    label = f"{is_ours} && printf %s '{prompt}' || printf %s '{_ELSEWHERE}'"
    if name == "fish":
        own = f"functions -c fish_prompt own_prompt; function fish_prompt; {label}; own_prompt; end"
        after = f"{exports}set -e {' '.join(REDIRECTING)}\n{own}"
        return with_variables((path, "--init-command", after), environment, variables)
    after = (
        f"{exports}{_WITHOUT_ALIASES}unset {' '.join(REDIRECTING)}\n{_EXPANDING_PROMPTS.get(name, '')}\n"
        f"backstay_label() {{ {label}; }}\nPS1='$(backstay_label 2>/dev/null)'\"$PS1\"\n"
    )
    home = environment.get("HOME") or Path.home()
    if name == "bash":
        file = _startup_file(private / "bashrc", f"{home}/.bashrc", after)
        return with_variables((path, "--rcfile", file), environment, variables)
    if name == "zsh":
        theirs, ours = environment.get("ZDOTDIR") or home, shlex.quote(str(private))
        before = f"ZDOTDIR={shlex.quote(str(theirs))}\n"
        # The user's .zshenv may change ZDOTDIR, which determines where their .zshrc is located.
        back = f"own_zdotdir=$ZDOTDIR; ZDOTDIR={ours}\n"
        _write(private / ".zshenv", f'{before}[ -f "$ZDOTDIR/.zshenv" ] && . "$ZDOTDIR/.zshenv"\n{back}{exports}')
        _write(private / ".zshrc", f'ZDOTDIR=$own_zdotdir\n[ -f "$ZDOTDIR/.zshrc" ] && . "$ZDOTDIR/.zshrc"\n{after}')
        return with_variables((path,), environment, {**variables, "ZDOTDIR": str(private)})
    file = _startup_file(private / "shrc", environment.get("ENV", ""), after)
    return with_variables((path,), environment, {**variables, "ENV": file})


def _startup_file(file: Path, theirs: str, after: str) -> str:
    quoted = shlex.quote(theirs)
    _write(file, f"[ -f {quoted} ] && . {quoted}\n{after}")
    return str(file)


def _write(file: Path, text: str) -> None:
    with translated(file):
        file.write_text(text)


@contextlib.contextmanager
def stop_signals() -> Iterator[asyncio.Queue[signal.Signals]]:
    """Queue termination signals for the duration of the `with` block. Signals that are already ignored, for example
    under nohup, remain ignored.
    """
    loop, caught = asyncio.get_running_loop(), asyncio.Queue[signal.Signals]()
    with contextlib.ExitStack() as handlers:
        for number in (*_FROM_THE_TERMINAL, signal.SIGTERM, signal.SIGHUP):
            if signal.getsignal(number) is not signal.SIG_IGN:
                loop.add_signal_handler(number, caught.put_nowait, number)
                handlers.callback(loop.remove_signal_handler, number)
        yield caught


async def run(program: Program, caught: asyncio.Queue[signal.Signals]) -> int:
    """Run `program` to completion and return its exit status, or 128 plus the signal number if it was killed.

    The `caught` signals are forwarded to the program, except for SIGINT and SIGQUIT, which it already receives from the
    terminal.
    """
    try:
        child = await asyncio.create_subprocess_exec(*program.words, env=program.environment)
    except OSError as problem:
        raise errors.Usage(
            f"the command `{program.words[0]}` could not be started", why=problem.strerror or str(problem)
        ) from problem

    async def pass_on() -> None:
        while True:
            if (number := await caught.get()) not in _FROM_THE_TERMINAL:
                with contextlib.suppress(ProcessLookupError):
                    child.send_signal(number)

    passing = asyncio.create_task(pass_on())
    status = await child.wait()
    passing.cancel()
    return status if status >= 0 else _KILLED - status
