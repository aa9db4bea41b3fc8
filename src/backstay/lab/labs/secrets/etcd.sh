# The API server encrypts with the first provider and can decrypt with any of them. identity is listed second so that
# Secrets that are not yet encrypted remain readable.
cat > etc/kubernetes/encryption.yaml <<END
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [secrets]
  providers:
  - aescbc: {keys: [{name: key1, secret: "$(head -c 32 /dev/urandom | base64)"}]}
  - identity: {}
END
chmod 600 etc/kubernetes/encryption.yaml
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
