# backstay generates the configuration with a new key and lists the steps.
backstay kube audit live --remedy encryption.yaml --provider aescbc || true
mv encryption.yaml etc/kubernetes/
# The API server needs the flag and a volume that contains the file.
sed -e 's#^\( *\)- kube-apiserver$#&\n\1- --encryption-provider-config=/etc/kubernetes/encryption.yaml#' \
    -e 's#^\( *\)volumeMounts:#&\n\1- {name: encryption, mountPath: /etc/kubernetes/encryption.yaml}#' \
    -e 's#^\( *\)volumes:#&\n\1- {name: encryption, hostPath: {path: /etc/kubernetes/encryption.yaml, type: File}}#' \
    $M/kube-apiserver.yaml > api.new && mv api.new $M/kube-apiserver.yaml
sleep 5
# Rewrite every Secret. Then compact to remove the old revisions, and defragment to remove the pages that contained them.
kubectl get secrets -A -o json | kubectl replace -f -
ctl compact $(ctl endpoint status -w json | grep -o '"revision":[0-9]*' | head -1 | cut -d: -f2)
ctl defrag
# Check that no unencrypted Secrets remain.
backstay kube audit live --encryption-config etc/kubernetes/encryption.yaml || true
