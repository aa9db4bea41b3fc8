{{/* What several objects have in common. */}}

{{/* The labels of a component; gets a list of the name in the description and the component. */}}
{{- define "backstay.labels" -}}
app.kubernetes.io/name: backstay
app.kubernetes.io/instance: {{ index . 0 }}
app.kubernetes.io/component: {{ index . 1 }}
{{- end -}}

{{/* The end of every command: where the configuration, the state and the temporary files are in the container. */}}
{{- define "backstay.options" -}}
{{- list "--cluster" .cluster "--config" "/etc/backstay/backstay.toml" "--state-dir" .state "--scratch" "/scratch" | toJson -}}
{{- end -}}

{{/* A CronJob; gets the dict of `backstay.pod` with component, ending, schedule, startsWithin and longest (in seconds). */}}
{{- define "backstay.cronjob" -}}
{{- $labels := include "backstay.labels" (list .description.name .component) -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ .description.name }}{{ .ending }}
  namespace: {{ .root.Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
    app.kubernetes.io/version: {{ .root.Chart.AppVersion | quote }}
  {{- with .root.Values.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  schedule: {{ .schedule | quote }}
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: {{ .startsWithin }}
  successfulJobsHistoryLimit: 3
  failedJobsHistoryLimit: 3
  jobTemplate:
    metadata:
      labels: {{- $labels | nindent 8 }}
    spec:
      # Kubernetes must not repeat a failed job. The next job tries again when backstay allows it.
      backoffLimit: 0
      activeDeadlineSeconds: {{ .longest }}
      template:
        metadata:
          labels: {{- merge (fromYaml $labels) (.root.Values.podLabels | default dict) | toYaml | nindent 12 }}
          {{- with .root.Values.podAnnotations }}
          annotations: {{ toJson . }}
          {{- end }}
        spec: {{- include "backstay.pod" . | nindent 10 }}
{{- end -}}
