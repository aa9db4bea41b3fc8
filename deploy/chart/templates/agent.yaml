{{- $description := include "backstay.description" . | fromJson -}}
{{- $labels := include "backstay.labels" (list $description.name "agent") -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $description.name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
    app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
  {{- with (.Values.serviceAccount).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
# backstay never uses the API server.
automountServiceAccountToken: false
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $description.name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
    app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
data:
  {{- dict "backstay.toml" (include "backstay.toml" .) | toYaml | nindent 2 }}
---
{{ $options := include "backstay.options" $description | fromJsonArray -}}
{{- with $description.signingKey }}{{ $options = concat $options (list "--signing-key" "/run/secrets/backstay/signing.key") }}{{ end -}}
{{- with .Values.metricsDir }}{{ $options = concat $options (list "--metrics-file" (printf "%s/%s.prom" . $description.name)) }}{{ end -}}
{{- if regexMatch " ([^ ]*[^ /])?7[^ ]*$" (trimPrefix "@every " .Values.schedule) }}{{ fail "`schedule`: Kubernetes numbers weekdays from 0 to 6; use 0 for Sunday" }}{{ end -}}
{{- include "backstay.cronjob" (dict
  "root" . "description" $description "component" "agent" "ending" "" "maintains" false "restarts" false
  "command" (concat (list "backstay" "run" "--once") $options)
  "schedule" (.Values.schedule | default (eq (int $description.minutes) 1 | ternary "* * * * *" (printf "*/%v * * * *" $description.minutes)))
  "startsWithin" (max 120 (mul 60 $description.minutes))
  "longest" (int $description.longest)
) }}
