"""Parse the TLS settings: the server certificate for client URLs and the rules for client certificates."""

from collections.abc import Iterator, Mapping

from backstay.server.settings.flag_types import Given, Notice
from backstay.server.settings.server_settings import TlsSettings
from backstay.server.settings.value_parsers import Texts
from backstay.text import go_syntax
from backstay.text.go_syntax import Url

ONLY_IN_FILES = "client-cert-allowed-cn"
"""A setting that is available only in etcd's configuration file and has no corresponding flag."""

_MISSING_FOR_METRICS = "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url"
_IGNORED = (
    "this setting has no effect because client certificates are not required, so all clients are accepted; add "
    "--client-cert-auth"
)


def read_tls(
    texts: Texts, given: Mapping[str, Given], urls: tuple[Url, ...], metrics: tuple[Url, ...], notices: list[Notice]
) -> TlsSettings:
    """Parse and validate the TLS settings for the client and metrics URLs, appending any warnings to `notices`."""
    tls = TlsSettings(
        certificate=texts.path("cert-file"),
        key=texts.path("key-file"),
        trusted_authority=texts.path("trusted-ca-file"),
        requires_client_certificate=texts.switch("client-cert-auth") or texts.path("trusted-ca-file") is not None,
        allowed_common_names=go_syntax.words(given[ONLY_IN_FILES].text) if ONLY_IN_FILES in given else (),
        allowed_hostnames=texts.words("client-cert-allowed-hostname"),
        revoked=texts.path("client-crl-file"),
        make_certificate=texts.switch("auto-tls"),
        validity_years=texts.number("self-signed-cert-validity"),
        minimum_version=texts.text("tls-min-version"),
        maximum_version=texts.text("tls-max-version"),
        cipher_suites=texts.words("cipher-suites"),
    )
    if tls.maximum_version and tls.minimum_version > tls.maximum_version:
        raise texts.invalid("tls-min-version", f"it is higher than --tls-max-version ({tls.maximum_version})")
    if tls.cipher_suites and tls.minimum_version == "TLS1.3":
        raise texts.invalid(
            "cipher-suites",
            "cipher suites cannot be configured when --tls-min-version is TLS1.3",
            "omit --cipher-suites, or set --tls-min-version=TLS1.2",
        )
    if (tls.certificate is None) != (tls.key is None):
        missing, there = ("key-file", "cert-file") if tls.key is None else ("cert-file", "key-file")
        raise texts.invalid(there, f"--{missing} is missing", "set both --cert-file and --key-file, or neither")
    if tls.allowed_common_names and tls.allowed_hostnames:
        raise texts.invalid(
            "client-cert-allowed-hostname", "client-cert-allowed-cn is also set", "set only one of them"
        )
    notices += [Notice(_IGNORED, fields={"flag": f"--{name}"}) for name in _ignored_rules(tls)]
    for url in (*urls, *metrics):
        if url.secure and tls.certificate is None and not tls.make_certificate:
            raise texts.invalid(
                "listen-metrics-urls" if url in metrics else "listen-client-urls",
                _MISSING_FOR_METRICS if url in metrics else f"{url.text} requires a certificate",
                "set --cert-file and --key-file (you can create them with `backstay pki`), or use --auto-tls",
            )
        if not url.secure and tls.certificate is not None:
            text = "The scheme of client URL is HTTP while client key/cert files are presented; ignored client key/cert files"
            notices.append(Notice(text, fields={"client-url": url.text}))
        elif not url.secure and tls.requires_client_certificate:
            text = "The scheme of client URL is HTTP while --client-cert-auth is enabled; ignored client cert auth"
            notices.append(Notice(text, fields={"client-url": url.text}))
    return tls


def _ignored_rules(tls: TlsSettings) -> Iterator[str]:
    """Yield the client certificate settings that have no effect because client certificates are not required."""
    if not tls.requires_client_certificate:
        if tls.allowed_hostnames:
            yield "client-cert-allowed-hostname"
        if tls.allowed_common_names:
            yield ONLY_IN_FILES
        if tls.revoked is not None:
            yield "client-crl-file"
