{{- $description := include "backstay.description" . | fromJson -}}
{{- if $description.isService -}}
# What backstay remembers between two backups.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $description.name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "backstay.labels" (list $description.name "agent") | nindent 4 }}
    app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 4Gi}}
  {{- with (.Values.service).storageClass }}
  storageClassName: {{ . | quote }}
  {{- end }}
{{- else if or (.Values.service).etcdImage (.Values.service).backupsClaim .Values.secrets.cacert .Values.secrets.cert .Values.secrets.key -}}
{{- fail "a value that applies only to etcd behind a Service is set, but no endpoint has the form http://SERVICE.NAMESPACE.svc:2379" -}}
{{- end }}
