"""Host inspection and the steps that all recovery plans share.

* `eligibility`: selects this host's etcd and rejects hosts that must not be recovered
* `preflight`: finds problems that would prevent the control plane from restarting
* `reachability`: finds problems that would prevent the planned members from connecting to each other
* `facts`: gathers information about the host; `plan` is the host-specific part of every plan
* `control_plane`: stops and starts the control plane
* `encryption_keys`: adds the keys that the API server needs to decrypt the data; `kubernetes_release` compares versions
* `lockout`: handles a host with different CAs; `saved_pki` installs the changes from `pki_change` and `manifest_flags`
* `relocation`: adapts the backed-up files to the name and address of a new or reinstalled host
* `client_access`: checks that the cluster's nodes and users can reconnect
* `admin_kubeconfig`: tests the API server address that the administrator's kubectl uses
* `new_host`: installs the files of a lost host; `kubelet_certificate` adds a certificate that may be missing
* `bootstrap_guard`: edits the manifest so that etcd does not bootstrap a new cluster on an empty disk
"""
