# Reissue all certificates from the same CA.
kubeadm certs renew all
# etcd and the API server read some of their files only when they start. A static pod restarts when its manifest is moved away and back.
mv $M/*.yaml .
sleep 5
mv etcd.yaml kube-apiserver.yaml $M/
