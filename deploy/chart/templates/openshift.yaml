{{- $description := include "backstay.description" . | fromJson -}}
{{- if and (not $description.isService) (or .Values.openshift (.Capabilities.APIVersions.Has "security.openshift.io/v1")) -}}
# What the pods use, for their ServiceAccount alone.
apiVersion: security.openshift.io/v1
kind: SecurityContextConstraints
metadata:
  name: {{ $description.name }}
  labels:
    {{- include "backstay.labels" (list $description.name "agent") | nindent 4 }}
    app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
users: ["system:serviceaccount:{{ .Release.Namespace }}:{{ $description.name }}"]
allowHostDirVolumePlugin: true
allowHostIPC: false
allowHostNetwork: true
allowHostPID: false
allowHostPorts: false
allowPrivilegeEscalation: false
allowPrivilegedContainer: false
allowedCapabilities: [DAC_OVERRIDE]
defaultAddCapabilities: null
fsGroup: {type: RunAsAny}
priority: null
readOnlyRootFilesystem: true
requiredDropCapabilities: null
runAsUser: {type: RunAsAny}
seLinuxContext: {type: RunAsAny}
seccompProfiles: [runtime/default]
supplementalGroups: {type: RunAsAny}
volumes: [configMap, emptyDir, hostPath, secret]
{{- end }}
