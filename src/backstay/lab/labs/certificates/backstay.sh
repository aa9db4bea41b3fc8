# `backstay pki init` creates missing certificates and keeps existing ones, including the CA.
backstay pki show etc/kubernetes/pki || true
mkdir old
mv $K/server.* etc/kubernetes/pki/apiserver-etcd-client.* old/
backstay pki init etc/kubernetes/pki --hosts 127.0.0.1
# A static pod restarts when its manifest is moved away and back.
mv $M/*.yaml .
sleep 5
mv etcd.yaml kube-apiserver.yaml $M/
