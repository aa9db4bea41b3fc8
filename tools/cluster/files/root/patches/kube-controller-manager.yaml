# A probe a second, each with a TLS handshake, would use up the guest's processor.
spec:
  containers:
    - name: kube-controller-manager
      livenessProbe: {periodSeconds: 120, timeoutSeconds: 60}
