# A probe a second, each with a TLS handshake, would use up the guest's processor.
spec:
  containers:
    - name: kube-scheduler
      livenessProbe: {periodSeconds: 120, timeoutSeconds: 60}
      readinessProbe: {periodSeconds: 20, timeoutSeconds: 60}
