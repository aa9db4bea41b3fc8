{{/* The pods for an etcd behind a Service, as src/backstay/backups/deploy/service_pod.py describes them; gets the dict of `backstay.pod`. */}}
{{- define "backstay.servicePod" -}}
{{- $values := .root.Values -}}
{{- $service := $values.service | default dict -}}
{{- $description := .description -}}
{{- if or $description.companions $description.metrics }}{{ fail "`companions` and `metricsDir` require access to a node's files, but this etcd is behind a Service" }}{{ end -}}
{{- if ne (len $description.places) (empty $service.backupsClaim | ternary 0 1) -}}
  {{- fail "a directory repository requires `service.backupsClaim`, and that PVC requires exactly one directory repository" -}}
{{- end -}}
{{- range $description.authorities -}}
  {{- if not (hasPrefix "/run/secrets/backstay-files/" .) }}{{ fail (printf "%s would not be available in the pods: add it to `secrets.files`" .) }}{{ end -}}
{{- end -}}

{{- $pod := omit (include "backstay.nodePod" . | fromYaml) "hostNetwork" "dnsPolicy" "priorityClassName" "tolerations" "affinity" -}}
{{- $container := first $pod.containers -}}
{{- $volumes := list -}}
{{- $mounts := list -}}
{{- range $number, $volume := $pod.volumes }}{{ if not $volume.hostPath -}}
  {{- $volumes = append $volumes $volume -}}
  {{- $mounts = append $mounts (index $container.volumeMounts $number) -}}
{{- end }}{{ end -}}
{{- $volumes = append $volumes (dict "name" "state" "persistentVolumeClaim" (dict "claimName" $description.name)) -}}
{{- $mounts = append $mounts (dict "name" "state" "mountPath" $description.state) -}}
{{- range $description.places -}}
  {{- $volumes = append $volumes (dict "name" "backups" "persistentVolumeClaim" (dict "claimName" $service.backupsClaim)) -}}
  {{- $mounts = append $mounts (dict "name" "backups" "mountPath" .) -}}
{{- end -}}
{{- range $name := list "cacert" "cert" "key" -}}
  {{- $path := get $description.tlsFiles $name -}}
  {{- with get $values.secrets $name -}}
    {{- if not $path }}{{ fail (printf "set `%s` in `configuration` to the path at which that file is mounted in the pods" $name) }}{{ end -}}
    {{- $source := dict "secretName" (dir .) "defaultMode" 0400 "items" (list (dict "key" (base .) "path" $name)) -}}
    {{- $volumes = append $volumes (dict "name" $name "secret" $source) -}}
    {{- $mounts = append $mounts (dict "name" $name "mountPath" $path "subPath" $name "readOnly" true) -}}
  {{- else -}}
    {{- if and $path (not (hasPrefix "/run/secrets/backstay-files/" $path)) }}{{ fail (printf "%s would not be available in the pods: set `secrets.%s`" $path $name) }}{{ end -}}
  {{- end -}}
{{- end -}}

{{- $restricted := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
{{- $_ := set $container "securityContext" $restricted -}}
{{- $_ = set $container "volumeMounts" $mounts -}}
{{- $_ = set $pod "volumes" $volumes -}}
{{- $_ = set $pod.securityContext "runAsNonRoot" true -}}
{{- /* OpenShift chooses the ids. */ -}}
{{- if not (or $values.openshift (.root.Capabilities.APIVersions.Has "security.openshift.io/v1")) -}}
  {{- $user := $service.runAs | default 1001 | int -}}
  {{- $_ = merge $pod.securityContext (dict "runAsUser" $user "runAsGroup" $user "fsGroup" $user "fsGroupChangePolicy" "OnRootMismatch") -}}
{{- end -}}
{{- with $values.priorityClassName }}{{ $_ = set $pod "priorityClassName" . }}{{ end -}}
{{- /* Pods that run at the same time share the claims, so they must share a node. */ -}}
{{- $labels := dict "app.kubernetes.io/name" "backstay" "app.kubernetes.io/instance" $description.name -}}
{{- $together := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $labels) -}}
{{- $affinity := deepCopy ($values.affinity | default dict) -}}
{{- $terms := append (dig "podAffinity" "requiredDuringSchedulingIgnoredDuringExecution" list $affinity) $together -}}
{{- $_ = set $pod "affinity" (mergeOverwrite $affinity (dict "podAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" $terms))) -}}
{{ toYaml $pod }}
{{- if or $values.tolerate $values.tolerations }}
tolerations:
  {{- range $values.tolerate }}
  - {key: {{ . }}, operator: Exists}
  {{- end }}
  {{- range $values.tolerations }}
  - {{ toJson . }}
  {{- end }}
{{- end }}
{{- if and $service.etcdImage (or .maintains (and $description.maintain (not .restarts))) }}
# A drill starts the program of this idle process.
shareProcessNamespace: true
initContainers:
  - name: etcd
    image: {{ $service.etcdImage | quote }}
    imagePullPolicy: IfNotPresent
    command: [etcd, gateway, start, "--listen-addr=127.0.0.1:0", "--endpoints=127.0.0.1:1"]
    restartPolicy: Always
    resources: {requests: {cpu: 1m, memory: 16Mi}, limits: {memory: 128Mi{{ if $values.cpu }}, cpu: 100m{{ end }}}}
    securityContext: {{ toJson $restricted }}
{{- end }}
{{- end -}}
