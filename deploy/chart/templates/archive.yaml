{{- $description := include "backstay.description" . | fromJson -}}
{{- if $description.hasArchive -}}
{{- $labels := include "backstay.labels" (list $description.name "archive") -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $description.name }}-archive
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
    app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
  {{- with .Values.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  replicas: 1
  # The old pod ends before the new one starts.
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (fromYaml $labels) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      # The archive reads its configuration only once. With another one, Kubernetes starts a new pod.
      annotations:
        checksum/configuration: {{ include "backstay.toml" . | sha256sum }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- $command := concat (list "backstay" "archive") (include "backstay.options" $description | fromJsonArray) }}
      {{- include "backstay.pod" (dict "root" . "description" $description "command" $command "maintains" false "restarts" true) | nindent 6 }}
{{- end }}
