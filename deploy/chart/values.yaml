# Backs up the etcd of this cluster. Required: `image.repository` and `configuration`.

# The image of backstay, including the registry, such as registry.example/backstay. Unless given, the tag is the version of the chart.
image:
  repository: ""
  tag: ""

# What is backed up, where to, and what you are promised: backstay.toml, with the same keys, as YAML. For example:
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
#         companions: [kubeadm]   # also save the control-plane files
#         keep_changes: 7d        # also save every change between two backups
#         maintain: true          # also run a drill each day, and delete expired backups
#
# A webhook URL must not be in the ConfigMap. Write `alert: file:/run/secrets/backstay-alerts/alert-1`, and put the URL into the
# key alert-1 of the Secret backstay-CLUSTER-alerts. The chart replaces a URL in `alert` with such a reference.
#
# Or the file itself: helm install ... --set-file configuration=backstay.toml
configuration:

# The cluster to back up, if the configuration has several.
cluster: ""

# Existing Secrets in the namespace of the release. The chart creates none.
secrets:
  # Variables with the credentials of the storages, such as AWS_ACCESS_KEY_ID. Needed for buckets, SFTP and etcd's password; unless
  # given, the Secret has the name of the CronJob, backstay-CLUSTER.
  credentials: ""
  # Its file signing.key signs backups. Not needed on nodes that have a key in `stateDir`.
  signingKey: ""
  # Its file operator.key decrypts backups. With it, a second CronJob runs drills and deletes expired backups. Whoever can
  # read this Secret can read every backup: a host outside of the cluster is a safer place for maintenance.
  identity: ""
  # The credentials of the registry with the image.
  pull: ""
  # Its files appear in /run/secrets/backstay-files, such as a key file of Google or the CA of Vault.
  files: ""
  # The password of `user` in the configuration, as SECRET/KEY: etcd/etcd-root-password.
  password: ""
  # For an etcd behind a Service: the files with these names in the configuration, each as SECRET/KEY.
  cacert: ""
  cert: ""
  key: ""

# For an etcd behind a Service, whose endpoint is http://SERVICE.NAMESPACE.svc:2379. The pods are then ordinary ones, which pass the
# Pod Security level `restricted`. They need `secrets.signingKey`; unless given, that Secret is backstay-CLUSTER-signing.
service:
  # The image of that etcd, which the drills start. Needs Kubernetes 1.29.
  etcdImage: ""
  # The existing claim with a repository that is a directory.
  backupsClaim: ""
  # The class of the claim for backstay's state.
  storageClass: ""
  # The user of the pods. With `backupsClaim`, take the user of etcd, as which a recovery reads the backups.
  runAs: 1001

# For workload identities, such as `eks.amazonaws.com/role-arn`, and the label `azure.workload.identity/use: "true"`.
serviceAccount:
  annotations: {}
podLabels: {}
podAnnotations: {}
# Annotations of the CronJobs, the Deployment and the DaemonSet, such as `argocd.argoproj.io/sync-wave`.
annotations: {}
# Further environment variables of the backstay containers, in the format of a container's `env` and `envFrom`.
extraEnv: []
extraEnvFrom: []
# Resolve the names of Services, such as an Alertmanager in the cluster. Then all names depend on the DNS of the cluster.
clusterDNS: false

# Run only on this node, so that every run finds the same `stateDir`. Recommended with several control planes.
node: ""
# Keys of further taints of the nodes with etcd. Those of kubeadm, k3s, RKE2 and OpenShift are tolerated.
tolerate: []
# Further tolerations, and further labels that a node must have, in the format of a pod's spec.
tolerations: []
nodeSelector: {}
# Replaces the default affinity, which selects the nodes with the etcd or control-plane role.
affinity: {}
# The default is system-cluster-critical for the pods on etcd nodes in kube-system, and none otherwise.
priorityClassName: ""
# When to check whether a backup is due, in the format of cron. Unless given, it follows from the tier.
# The times of the backups themselves are `schedule` and `timezone` of the tier in `configuration`.
schedule: ""

# The directory of the node for its signing keys, and for what backstay remembers. Unless given, it is `state_dir` of the
# configuration, or /var/lib/backstay.
stateDir: ""
# The directory of the node in which node_exporter looks for *.prom files: backstay writes its metrics there. Unless
# given, it is `metrics_dir` of the configuration.
metricsDir: ""

# The memory limit of a container, and the size of its temporary volume, which needs three times the size of etcd's database for a drill.
memory: 1Gi
scratch: 16Gi
# A CPU limit, such as 1 or 500m, if a quota of the namespace demands one. It slows backups down.
cpu: ""
# The requests and limits of the backstay containers. They override `memory`, `cpu` and the default requests, which are
# {cpu: 100m, memory: 256Mi, ephemeral-storage: 64Mi}.
resources: {}

# For Prometheus and Grafana in the same cluster.
monitoring:
  # A ServiceMonitor, and node_exporter on the nodes with etcd, which serves the files in `metricsDir`. Not needed if the nodes
  # have a node_exporter that reads this directory.
  serviceMonitor: false
  exporter: quay.io/prometheus/node-exporter:v1.9.1
  # The alert rules (PrometheusRule), once for all clusters that report to the same Prometheus.
  rules: false
  # The board for Grafana, as a ConfigMap that the sidecar of Grafana's chart loads.
  dashboard: false
  # Labels by which your Prometheus selects monitors and rules, such as `release: kube-prometheus-stack`.
  labels: {}

# The rights for OpenShift (SecurityContextConstraints). On a running OpenShift they are created in any case.
openshift: false
