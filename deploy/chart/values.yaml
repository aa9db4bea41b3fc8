# Default values for backing up this cluster's etcd. Required values: `image.repository` and `configuration`.

# The backstay image, including the registry, such as registry.example/backstay. The tag defaults to the chart version.
image:
  repository: ""
  tag: ""

# The clusters, repositories and backup policy. This is backstay.toml in YAML form, with the same keys. For example:
#
#   configuration:
#     repositories:
#       far: {location: "s3://etcd-backups/payments?endpoint=https://s3.ams.example"}
#     clusters:
#       payments:
#         endpoints: ["https://127.0.0.1:2379"]
#         cacert: /etc/kubernetes/pki/etcd/ca.crt
#         cert: /etc/kubernetes/pki/etcd/healthcheck-client.crt
#         key: /etc/kubernetes/pki/etcd/healthcheck-client.key
#         tier: production
#         repositories: [far]
#         companions: [kubeadm]   # also back up the control-plane files
#         keep_changes: 7d        # also archive all changes between backups
#         maintain: true          # also run a daily drill (restore test) and delete expired backups
#
# Webhook URLs must not be stored in the ConfigMap. Set `alert: file:/run/secrets/backstay-alerts/alert-1` and store the URL under the
# key alert-1 of the Secret backstay-CLUSTER-alerts. The chart replaces any URL in `alert` with a file reference.
#
# Alternatively, pass the file directly: helm install ... --set-file configuration=backstay.toml
configuration:

# The cluster to back up, if the configuration defines more than one.
cluster: ""

# Names of existing Secrets in the release namespace. The chart does not create any Secrets.
secrets:
  # Secret with credentials as environment variables, such as AWS_ACCESS_KEY_ID. Required for buckets, SFTP and the etcd
  # password. Defaults to the name of the CronJob, backstay-CLUSTER.
  credentials: ""
  # Secret with the signing key (signing.key). Not required on nodes that have a key in `stateDir`.
  signingKey: ""
  # Secret with the private key (operator.key). If set, a second CronJob runs drills and deletes expired backups. Anyone who can
  # read this Secret can decrypt every backup, so it is safer to run maintenance on a host outside the cluster.
  identity: ""
  # Image pull Secret.
  pull: ""
  # Secret with additional files to mount at /run/secrets/backstay-files, such as a Google Cloud key file or a Vault CA certificate.
  files: ""
  # Password for the configured etcd `user`, as SECRET/KEY, such as etcd/etcd-root-password.
  password: ""
  # For etcd behind a Service: the TLS files for the configuration keys of the same names, each as SECRET/KEY.
  cacert: ""
  cert: ""
  key: ""

# Settings for etcd behind a Service (endpoint http://SERVICE.NAMESPACE.svc:2379). In this mode, the pods are unprivileged and meet
# the `restricted` Pod Security level. They require `secrets.signingKey`, which defaults to backstay-CLUSTER-signing.
service:
  # The etcd image to use for drills (restore tests). Requires Kubernetes 1.29 or later.
  etcdImage: ""
  # Name of an existing PVC that contains a directory repository.
  backupsClaim: ""
  # StorageClass for the PVC that stores backstay's state.
  storageClass: ""
  # User ID of the pods. If you set `backupsClaim`, use etcd's user ID, because a recovery reads the backups as that user.
  runAs: 1001

# Annotations and labels for workload identity, such as `eks.amazonaws.com/role-arn` or `azure.workload.identity/use: "true"`.
serviceAccount:
  annotations: {}
podLabels: {}
podAnnotations: {}
# Annotations for the CronJobs, the Deployment and the DaemonSet, such as `argocd.argoproj.io/sync-wave`.
annotations: {}
# Additional environment variables for the backstay containers, in the format of a container's `env` and `envFrom`.
extraEnv: []
extraEnvFrom: []
# Use cluster DNS to resolve Service names, such as an in-cluster Alertmanager. All name resolution then depends on cluster DNS.
clusterDNS: false

# Pin the pods to this node so that every run uses the same `stateDir`. Recommended if you have several control-plane nodes.
node: ""
# Additional taint keys to tolerate on the etcd nodes. The kubeadm, k3s, RKE2 and OpenShift taints are tolerated by default.
tolerate: []
# Additional tolerations and node selector labels, in pod spec format.
tolerations: []
nodeSelector: {}
# Replaces the default affinity, which selects the nodes with the etcd or control-plane role.
affinity: {}
# The default is system-cluster-critical for the pods on etcd nodes in kube-system, and none otherwise.
priorityClassName: ""
# Cron schedule for checking whether a backup is due. By default, it is derived from the tier.
# To set the backup times themselves, use the tier's `schedule` and `timezone` in `configuration`.
schedule: ""

# Directory on the node for its signing keys and backstay's state. Defaults to `state_dir` in the
# configuration, or to /var/lib/backstay.
stateDir: ""
# Directory on the node to which backstay writes its metrics (*.prom files) for node_exporter's textfile collector.
# Defaults to `metrics_dir` in the configuration.
metricsDir: ""

# Container memory limit and scratch volume size. A drill requires scratch space of three times the etcd database size.
memory: 1Gi
scratch: 16Gi
# CPU limit, such as 1 or 500m. Set it only if a namespace quota requires one, because it slows down backups.
cpu: ""
# Resource requests and limits for the backstay containers. They override `memory`, `cpu` and the default requests, which are
# {cpu: 100m, memory: 256Mi, ephemeral-storage: 64Mi}.
resources: {}

# Integration with Prometheus and Grafana in the same cluster.
monitoring:
  # Create a ServiceMonitor and run node_exporter on the etcd nodes to serve the files in `metricsDir`. Not required if the nodes
  # already run a node_exporter that reads this directory.
  serviceMonitor: false
  exporter: quay.io/prometheus/node-exporter:v1.9.1
  # Create the alerting rules (PrometheusRule). Enable this only once for all clusters that report to the same Prometheus.
  rules: false
  # Create the Grafana dashboard as a ConfigMap for the Grafana chart's sidecar to load.
  dashboard: false
  # Labels that your Prometheus uses to select ServiceMonitors and rules, such as `release: kube-prometheus-stack`.
  labels: {}

# Create the SecurityContextConstraints for OpenShift. They are always created when the chart is installed on OpenShift.
openshift: false
