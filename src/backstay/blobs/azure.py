"""A blob store driver for Azure Blob Storage and the Azurite emulator, built on obstore (see `object_store`).

Credentials are tried in this order: account key, shared access signature, service principal secret, the pod's federated
token (workload identity), and finally the machine's managed identity. A key or signature in the connection string
overrides the corresponding variable. The environment variables are the same as for the Azure CLI and SDKs:

    AZURE_STORAGE_CONNECTION_STRING
    AZURE_STORAGE_ACCOUNT (or AZURE_STORAGE_ACCOUNT_NAME, or ?account= in the location)
    AZURE_STORAGE_KEY (or AZURE_STORAGE_ACCOUNT_KEY), AZURE_STORAGE_SAS_TOKEN
    AZURE_TENANT_ID, AZURE_CLIENT_ID, AZURE_CLIENT_SECRET, AZURE_FEDERATED_TOKEN_FILE, AZURE_AUTHORITY_HOST

Azure deletes the blocks of an interrupted upload after a week.
"""

import binascii
from base64 import b64decode
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from obstore.store import AzureStore

from backstay import errors
from backstay.blobs.endpoint import authority_of, first_of, invalid, is_plain_http
from backstay.blobs.error_responses import ServiceCodes
from backstay.blobs.interface import Answer
from backstay.blobs.object_store import PART_ATTEMPTS, ObjectBlobStore, client_options, retry_config
from backstay.https.proxies import proxy_variables

if TYPE_CHECKING:  # This type is defined only in obstore's type stubs.
    from obstore.store import AzureConfig

AZURE = ServiceCodes(
    container="container",
    container_absent=frozenset({"ContainerNotFound"}),
    blob_absent=frozenset({"BlobNotFound", "ResourceNotFound"}),
    # Azure sends UnauthorizedBlobOverwrite if the shared access signature permits creating blobs but not overwriting them.
    taken=frozenset({"BlobAlreadyExists", "UnauthorizedBlobOverwrite"}),
    denied=frozenset(
        {
            "AccountIsDisabled",
            "AuthenticationFailed",
            "AuthorizationFailure",
            "AuthorizationPermissionMismatch",
            "AuthorizationProtocolMismatch",
            "AuthorizationSourceIPMismatch",
            "BlobImmutableDueToLegalHold",
            "BlobImmutableDueToPolicy",
            "InsufficientAccountPermissions",
            "InvalidAuthenticationInfo",
            "KeyBasedAuthenticationNotPermitted",
            "NoAuthenticationInformation",
            "PublicAccessNotPermitted",
        }
    ),
    busy=frozenset({"ServerBusy", "InternalError", "OperationTimedOut", "ContainerBeingDeleted"}),
    full=frozenset({"RequestBodyTooLarge", "BlockCountExceedsLimit"}),
    archived=frozenset({"BlobArchived", "BlobBeingRehydrated"}),
    next_steps={
        "AuthorizationPermissionMismatch": "assign this identity the `Storage Blob Data Contributor` role on the container; "
        "`Owner` and `Contributor` do not grant data access, and a new role assignment takes a few minutes to apply",
        "AuthorizationFailure": "allow this host's IP address in the storage account firewall, under `Networking`",
        "AuthorizationSourceIPMismatch": "create a shared access signature that allows this host's IP address",
        "KeyBasedAuthenticationNotPermitted": "remove the account key, because this account only accepts role-based authentication",
        "AuthenticationFailed": "copy the account key again, or create a new shared access signature if it has expired; "
        "also check this host's clock",
    },
    credentials="set AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN (with sudo, use --preserve-env=NAME), or assign a "
    "managed identity to this machine",
)


@dataclass(frozen=True, slots=True)
class AzureOptions:
    """The location and credentials of an Azure container. Secrets are omitted from `repr`."""

    account: str
    container: str
    prefix: str = ""
    endpoint: str = ""  # The account URL for an emulator or a sovereign cloud. Empty for the public Azure cloud.
    account_key: str = field(default="", repr=False)
    signature: str = field(default="", repr=False)  # a shared access signature, percent-encoded
    tenant: str = ""
    client: str = ""
    client_secret: str = field(default="", repr=False)
    token_file: str = ""
    authority_host: str = ""
    allow_http: bool = False
    authority: bytes = field(default=b"", repr=False)  # a private CA certificate in PEM format
    proxies: Mapping[str, str] = field(default_factory=dict, repr=False)


class AzureBlobStore(ObjectBlobStore):
    """A blob store backed by the objects under a prefix in an Azure container."""

    def __init__(self, options: AzureOptions) -> None:
        at = f" at {options.endpoint}" if options.endpoint else f" in account {options.account}"
        super().__init__(
            AZURE,
            _container(options, retries=0),
            lambda: _container(options, retries=PART_ATTEMPTS),
            name=options.container,
            prefix=options.prefix,
            location=f"az://{options.container}/{options.prefix}{at}",
            synced=Answer.UNKNOWN if options.endpoint else Answer.YES,
        )


def azure_options(
    container: str, prefix: str, parameters: Mapping[str, str], environment: Mapping[str, str]
) -> AzureOptions:
    """Build the Azure options from a location and environment variables. Raise `LocationInvalid` if the location is
    invalid, or `StorageDenied` if the credentials are unusable.
    """
    connection = _connection(environment.get("AZURE_STORAGE_CONNECTION_STRING", ""))
    account = (
        parameters.get("account")
        or connection.get("AccountName")
        or first_of(environment, "AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME")
    )
    if not account:
        raise invalid(
            "the storage account is missing; use `az://container/prefix?account=NAME` or set AZURE_STORAGE_ACCOUNT"
        )
    if account != connection.get("AccountName", account):
        raise invalid("the account in the location does not match the account in AZURE_STORAGE_CONNECTION_STRING")
    endpoint = parameters.get("endpoint") or connection.get("BlobEndpoint") or ""
    if not endpoint and (suffix := connection.get("EndpointSuffix")) not in (None, "core.windows.net"):
        endpoint = f"https://{account}.blob.{suffix}"
    allow_http = is_plain_http(endpoint, parameters)
    key = connection.get("AccountKey") or first_of(environment, "AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY")
    try:
        b64decode(key, validate=True)
    except (binascii.Error, ValueError) as problem:
        why = "the account key must be Base64-encoded"
        raise errors.StorageDenied(
            "the Azure storage account key is invalid",
            where=f"az://{container}",
            why=why,
            next_step="copy the account key again and set it in AZURE_STORAGE_KEY, or as AccountKey in "
            "AZURE_STORAGE_CONNECTION_STRING",
        ) from problem
    signature = connection.get("SharedAccessSignature") or environment.get("AZURE_STORAGE_SAS_TOKEN", "")
    return AzureOptions(
        account=account,
        container=container,
        prefix=prefix,
        endpoint=endpoint.rstrip("/"),
        account_key=key,
        signature=signature.lstrip("?"),
        tenant=environment.get("AZURE_TENANT_ID", ""),
        client=environment.get("AZURE_CLIENT_ID", ""),
        client_secret=environment.get("AZURE_CLIENT_SECRET", ""),
        token_file=environment.get("AZURE_FEDERATED_TOKEN_FILE", ""),
        authority_host=environment.get("AZURE_AUTHORITY_HOST", ""),
        allow_http=allow_http,
        authority=authority_of(parameters, environment),
        proxies=proxy_variables(environment),
    )


def _connection(text: str) -> dict[str, str]:
    """Parse a connection string of the form `Name=value;...`. Values may contain `=`."""
    parts = [part.partition("=") for part in text.strip().strip(";").split(";") if part.strip()]
    if any(not equals for _, equals, _ in parts):
        raise invalid("AZURE_STORAGE_CONNECTION_STRING is not in the format `Name=value;...`")
    return {name.strip(): value.strip() for name, _, value in parts}


def _container(options: AzureOptions, *, retries: int) -> AzureStore:
    # Set every option explicitly, because obstore would otherwise read it from the process environment.
    config: AzureConfig = {
        "account_name": options.account,
        "use_emulator": False,
        "use_fabric_endpoint": False,
        "skip_signature": False,
        "disable_tagging": True,
        "endpoint": options.endpoint or f"https://{options.account}.blob.core.windows.net",
    }
    if options.account_key:
        config |= {"credential_type": "access_key", "account_key": options.account_key}
    elif options.signature:
        config |= {"credential_type": "sas_token", "sas_key": options.signature}
    else:
        if options.client:
            config["client_id"] = options.client
        if options.tenant:
            config["tenant_id"] = options.tenant
        if options.authority_host:
            config["authority_host"] = options.authority_host
        if options.client_secret:
            config |= {"credential_type": "client_secret", "client_secret": options.client_secret}
        elif options.token_file:
            config |= {"credential_type": "workload_identity", "federated_token_file": options.token_file}
        else:
            config["credential_type"] = "managed_identity"
    client = client_options(
        config["endpoint"], options.proxies, allow_http=options.allow_http, authority=options.authority
    )
    return AzureStore(options.container, config=config, client_options=client, retry_config=retry_config(retries))
