"""A minimal Kubernetes API client, built on urllib3, that supports only what backstay needs.

    access = read_access(environment, file=None, context="")      read the server and credentials from a kubeconfig
    with ApiServer(access) as api:
        api.collection("/api/v1/secrets")                         fetch all objects, page by page
        Served(api).find("apps/v1", "Deployment")                 look up a resource type and its path

`watchdog` provides a client that fails fast if the cluster is unresponsive.
"""

from backstay.kube.api_server.api_discovery import Endpoint, Served
from backstay.kube.api_server.client import Answer, ApiServer
from backstay.kube.api_server.kubeconfig import read_access

__all__ = ["Answer", "ApiServer", "Endpoint", "Served", "read_access"]
