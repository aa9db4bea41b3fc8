"""A small client of the Kubernetes API, built on urllib3. It can do only what `kube restore` needs.

    access = read_access(environment, file=None, context="")      the server and the credentials, from a kubeconfig
    with ApiServer(access) as api:
        api.collection("/api/v1/secrets")                         every object, in one LIST
        Served(api).find("apps/v1", "Deployment")                 whether the server has this type, and its path

`watchdog` has a client that gives up early if the cluster does not answer.
"""

from backstay.kube.api_server.api_discovery import Endpoint, Served
from backstay.kube.api_server.client import Answer, ApiServer
from backstay.kube.api_server.kubeconfig import read_access

__all__ = ["Answer", "ApiServer", "Endpoint", "Served", "read_access"]
