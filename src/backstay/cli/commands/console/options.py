"""Collect the options of `backstay console` so that they can be passed to the commands that the console displays or
runs.

Secrets are passed in environment variables, so they do not appear on a page or in process arguments.
"""

import os
from collections.abc import Iterator

import click

from backstay.cli.options.option_groups import TYPED
from backstay.cli.options.shared import given_flags
from backstay.console.responses import Options, Words
from backstay.resolve.identities import given_identities
from backstay.resolve.key_files import is_lasting
from backstay.resolve.repositories import Access

_OWN = frozenset(("source", "port", "no_browser", "page", "show_secrets", "passphrase", "at", "cluster", "revision"))
_REPORTING = frozenset(("output", "quiet", "log_format", "progress"))
_REPOSITORY = frozenset(("identity", "state_dir", "config", "limit_upload", "limit_download"))
_KUBE = frozenset(("encryption_config", "kms_keys", "kms_socket", "kubernetes_version", "prefix"))
_PATHS = frozenset(("identity", "state_dir", "encryption_config", "kms_keys"))
_SECRET_FLAGS = frozenset(("user", "password", "auth_jwt_token"))


def given_options() -> Options:
    """Return the options of the current command that other commands also need, excluding secrets."""
    ctx = click.get_current_context()
    given = {
        parameter.name or "": tuple(_words(parameter, ctx.meta[TYPED].get(parameter.name or "")))
        for parameter in ctx.command.params
        if ctx.get_parameter_source(parameter.name or "") is click.core.ParameterSource.COMMANDLINE
    }

    def chosen(names: frozenset[str]) -> Words:
        return tuple(word for name, words in given.items() if name in names for word in words)

    flags = [
        f"--{name.replace('_', '-')}={values[-1]}"
        for name, values in given_flags(ctx).items()
        if name not in _REPORTING | _SECRET_FLAGS
    ]
    others = frozenset(given) - _OWN - _REPOSITORY - _KUBE
    return Options(chosen(_REPOSITORY), (*chosen(others), *flags), chosen(_KUBE))


def secret_variables(access: Access) -> dict[str, str]:
    """Return the current command's secrets as environment variables for child commands."""
    flags = given_flags(click.get_current_context())
    found = {f"ETCDCTL_{name.upper()}": flags[name][-1] for name in _SECRET_FLAGS & flags.keys()}
    if access.passphrase:
        found["BACKSTAY_PASSPHRASE"] = access.passphrase
    if identities := given_identities(access.identity_files, access.environment):
        found["BACKSTAY_IDENTITY"] = "\n".join(text for _, text in identities)
    return found


def _words(parameter: click.Parameter, value: object) -> Iterator[str]:
    option = parameter.opts[0]
    if value is True:
        yield option
    elif value not in (None, False):
        for element in value if isinstance(value, tuple) else (value,):
            if parameter.name != "identity" or element == "kms" or is_lasting(str(element)):
                is_path = parameter.name in _PATHS and os.path.exists(str(element))
                yield from (option, os.path.abspath(str(element)) if is_path else str(element))
