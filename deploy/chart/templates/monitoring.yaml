{{- $monitoring := .Values.monitoring -}}
{{- $description := include "backstay.description" . | fromJson -}}
{{- $labels := include "backstay.labels" (list $description.name "metrics") -}}
{{- if $monitoring.serviceMonitor }}
# node_exporter, without its own metrics, serves the files that backstay writes after each run.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $description.name }}-metrics
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
  {{- with .Values.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      serviceAccountName: {{ $description.name }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- include "backstay.placement" . | nindent 6 }}
      containers:
        - name: node-exporter
          image: {{ $monitoring.exporter | quote }}
          args:
            - --web.listen-address=:9100
            - --web.disable-exporter-metrics
            - --collector.disable-defaults
            - --collector.textfile
            - --collector.textfile.directory=/metrics
          ports:
            - {name: metrics, containerPort: 9100}
          resources:
            requests: {cpu: 10m, memory: 24Mi}
            limits: {memory: 64Mi{{ if $.Values.cpu }}, cpu: 100m{{ end }}}
          securityContext:
            runAsUser: 65534
            runAsGroup: 65534
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
            seLinuxOptions: {type: spc_t}
          volumeMounts:
            - {name: metrics, mountPath: /metrics, readOnly: true}
      volumes:
        - name: metrics
          hostPath:
            path: {{ required "`monitoring.serviceMonitor` requires `metricsDir`, the directory on the nodes to which backstay writes its metrics" $description.metrics }}
            type: Directory
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $description.name }}-metrics
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  clusterIP: None
  selector: {{- $labels | nindent 4 }}
  ports:
    - {name: metrics, port: 9100, targetPort: metrics}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $description.name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  endpoints:
    - port: metrics
      # Many installations add a `cluster` label to each target, which would overwrite the `cluster` label of the metrics.
      honorLabels: true
{{- end }}
{{- if $monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $description.name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- .Files.Get "files/prometheus-rules.yaml" | nindent 2 }}
{{- end }}
{{- if $monitoring.dashboard }}
---
# The sidecar of Grafana's chart loads ConfigMaps with this label.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $description.name }}-dashboard
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
    grafana_dashboard: "1"
data:
  {{- dict "backstay.json" (.Files.Get "files/grafana-dashboard.json") | toYaml | nindent 2 }}
{{- end }}
