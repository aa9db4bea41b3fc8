"""The options of `deploy cronjob` for an etcd behind a Service."""

from backstay import errors
from backstay.backups.deploy.deployment import Deployment
from backstay.backups.deploy.pod import FILES, SecretKey, ServiceOptions


def secret_key(text: str, option: str) -> SecretKey | None:
    """The value of an option of the form SECRET/KEY; None if it is empty. Raises `Usage`."""
    if not text:
        return None
    name, _, key = text.partition("/")
    if not name or not key or "/" in key:
        raise errors.Usage(f"`{text}` does not have the form SECRET/KEY", where=option)
    return SecretKey(name=name, key=key)


def checked_service(deployment: Deployment, service: ServiceOptions) -> ServiceOptions | None:
    """`service` if etcd is behind a Service. Raises `Usage` if the pods would lack a file, or if an option has no effect."""
    if not deployment.service_namespace:
        if service != ServiceOptions():
            raise errors.Usage(
                "an option for an etcd behind a Service was given, but no endpoint is the name of a Service",
                next_step="in backstay.toml, write the endpoint as http://SERVICE.NAMESPACE.svc:2379",
            )
        return None
    for name, path, secret in zip(("cacert", "cert", "key"), deployment.tls_files, service.tls, strict=True):
        if secret is not None and not path:
            raise _refusal(
                f"backstay.toml has no `{name}`", f"set `{name}` to the path at which the pods get that file"
            )
        if secret is None and path and not path.startswith(f"{FILES}/"):
            raise _refusal(f"the pods would lack {path}", f"add --{name}-secret SECRET/KEY")
    if len(deployment.places) != bool(service.backups_claim):
        raise _refusal(
            "a repository in a directory needs a claim, and a claim needs exactly one such repository",
            "name the claim with --backups-claim, or use only buckets",
        )
    for authority in deployment.authorities:
        if not authority.is_relative_to(FILES):
            raise _refusal(f"the pods would lack {authority}", f"put it into --files-secret, and name it below {FILES}")
    if deployment.companions or deployment.metrics is not None:
        raise _refusal(
            "`companions`, `metrics_dir` and --metrics-dir need the files of a node",
            "remove them; for metrics, set `push_to` in backstay.toml",
        )
    return service


def _refusal(why: str, next_step: str) -> errors.BackstayError:
    return errors.Usage("cannot create the pods for an etcd behind a Service", why=why, next_step=next_step)
