"""The parts that all plans share: the facts about the host, and the common steps.

eligibility      chooses the etcd of this host, and refuses hosts that must not be recovered
preflight        reasons why the control plane would not start again
reachability     reasons why the planned members would not reach each other
facts            the facts of the host; `plan` is the part of every plan that describes the host
control_plane    stops and starts the control plane
encryption_keys  adds the keys that the API server needs for the data; `kubernetes_release` compares its release
lockout          decides about a host with other CAs; `saved_pki` installs what `pki_change` and `manifest_flags` compute
relocation       gives the saved files the name and address of this host, whether it is new or reinstalled
client_access    checks that the nodes and users of the saved cluster can connect again
admin_kubeconfig tries the address at which the administrator's kubectl expects the API server
new_host         installs the files of a lost host; `kubelet_certificate` adds one that may be missing
bootstrap_guard  changes the manifest, so that etcd founds no cluster on an empty disk
"""
