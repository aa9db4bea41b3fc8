{{- if .Values.secrets.identity -}}
{{- $description := include "backstay.description" . | fromJson -}}
{{- $options := include "backstay.options" $description | fromJsonArray -}}
{{- with $description.signingKey }}{{ $options = concat $options (list "--signing-key" "/run/secrets/backstay/signing.key") }}{{ end -}}
{{- with .Values.metricsDir }}{{ $options = concat $options (list "--metrics-file" (printf "%s/%s-maintain.prom" . $description.name)) }}{{ end -}}
{{- include "backstay.cronjob" (dict
  "root" . "description" $description "component" "maintainer" "ending" "-maint" "maintains" true "restarts" false
  "command" (concat (list "backstay" "run" "--once") $options (list "--identity" "/run/secrets/backstay-identity/operator.key"))
  "schedule" "0 * * * *" "startsWithin" 3600 "longest" 43200
) }}
{{- end }}
