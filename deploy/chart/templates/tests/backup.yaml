{{- $description := include "backstay.description" . | fromJson -}}
{{- $options := include "backstay.options" $description | fromJsonArray -}}
{{- with $description.signingKey }}{{ $options = concat $options (list "--signing-key" "/run/secrets/backstay/signing.key") }}{{ end -}}
# `helm test`: saves a backup to every place, verifies it, and restores the same data into a temporary directory.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $description.name }}-test
  namespace: {{ .Release.Namespace }}
  labels: {{- merge (include "backstay.labels" (list $description.name "test") | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
    {{- with .Values.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- include "backstay.pod" (dict
    "root" . "description" $description "maintains" false "restarts" false
    "command" (concat (list "backstay" "run" "--test") $options)
  ) | nindent 2 }}
  activeDeadlineSeconds: {{ int $description.longest }}
