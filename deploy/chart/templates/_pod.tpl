{{/*
The pods, as src/backstay/backups/deploy/pod.py describes them. `backstay.pod` gets a dict:

    root          the context of the template
    description   what `backstay.description` returned
    command       the container's program and its arguments
    maintains     the pod gets the identity, and no access to etcd
    restarts      the pod never ends; it finds its signing key by a variable
    schedule      the schedule of the pod's CronJob, if it has one
*/}}

{{- define "backstay.pod" -}}
{{- include (.description.isService | default false | ternary "backstay.servicePod" "backstay.nodePod") . -}}
{{- end -}}

{{- define "backstay.nodePod" -}}
{{- $values := .root.Values -}}
{{- $volumes := include "backstay.volumes" . | fromJsonArray -}}
serviceAccountName: {{ .description.name }}
automountServiceAccountToken: false
enableServiceLinks: false
hostNetwork: true
# By default the DNS resolver of the host, because the resolver of the cluster may be broken.
dnsPolicy: {{ $values.clusterDNS | default false | ternary "ClusterFirstWithHostNet" "Default" }}
restartPolicy: {{ .restarts | ternary "Always" "Never" }}
terminationGracePeriodSeconds: 30
{{- with $values.priorityClassName | default (eq .root.Release.Namespace "kube-system" | ternary "system-cluster-critical" "") }}
priorityClassName: {{ . }}
{{- end }}
{{- with $values.secrets.pull }}
imagePullSecrets:
  - name: {{ . }}
{{- end }}
{{ include "backstay.placement" .root }}
securityContext:
  seccompProfile: {type: RuntimeDefault}
containers:
  - name: backstay
    image: {{ include "backstay.image" .root | quote }}
    imagePullPolicy: IfNotPresent
    command: {{- toYaml .command | nindent 6 }}
    env:
      - {name: TMPDIR, value: /scratch}
      - {name: HOME, value: /scratch}
      {{- with $values.secrets.password }}
      - {name: BACKSTAY_PASSWORD, valueFrom: {secretKeyRef: {name: {{ dir . | quote }}, key: {{ base . | quote }}}}}
      {{- end }}
      {{- if and .restarts .description.signingKey }}
      - {name: BACKSTAY_SIGNING_KEY, value: /run/secrets/backstay/signing.key}
      {{- end }}
      {{- with .schedule }}
      - {name: BACKSTAY_RUN_SCHEDULE, value: {{ quote . }}}
      {{- end }}
      {{- range $values.extraEnv }}
      - {{ toJson . }}
      {{- end }}
    envFrom:
      - secretRef: {name: {{ $values.secrets.credentials | default .description.name }}, optional: true}
      {{- range $values.extraEnvFrom }}
      - {{ toJson . }}
      {{- end }}
    resources: {{ include "backstay.resources" $values }}
    # Root with one capability, because etcd's keys and the directory of metrics may belong to another user. With SELinux,
    # containers of the usual type cannot read the files of the host.
    securityContext:
      runAsUser: 0
      runAsGroup: 0
      privileged: false
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities: {drop: [ALL], add: [DAC_OVERRIDE]}
      seLinuxOptions: {type: spc_t}
    terminationMessagePolicy: FallbackToLogsOnError
    volumeMounts:
      {{- range $volumes }}
      - name: {{ .name }}
        mountPath: {{ .path | quote }}
        {{- if hasPrefix "copies" .name }}
        mountPropagation: HostToContainer
        {{- end }}
        {{- if .readOnly }}
        readOnly: true
        {{- end }}
      {{- end }}
volumes:
  {{- range $volumes }}
  - name: {{ .name }}
    {{- toYaml .source | nindent 4 }}
  {{- end }}
{{- end -}}

{{/* By default there is no CPU limit, because a throttled backup could take longer than the RPO allows. Gets the values. */}}
{{- define "backstay.resources" -}}
{{- $limits := dict "memory" .memory -}}
{{- with .cpu }}{{ $_ := set $limits "cpu" (toString .) }}{{ end -}}
{{- $defaults := dict "requests" (dict "cpu" "100m" "memory" "256Mi" "ephemeral-storage" "64Mi") "limits" $limits -}}
{{- mergeOverwrite $defaults (.resources | default dict) | toJson -}}
{{- end -}}

{{/* The nodes with etcd. */}}
{{- define "backstay.placement" -}}
{{- $selector := deepCopy ($.Values.nodeSelector | default dict) -}}
{{- with $.Values.node }}{{ $_ := set $selector "kubernetes.io/hostname" . }}{{ end -}}
{{- with $selector -}}
nodeSelector: {{ toJson . }}
{{- end }}
{{- if $.Values.affinity }}
affinity: {{ toJson $.Values.affinity }}
{{- else if not $.Values.node }}
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms:
        - matchExpressions: [{key: node-role.kubernetes.io/etcd, operator: Exists}]
        - matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
    # If a cluster has nodes with only etcd, then no other node has an etcd.
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        preference:
          matchExpressions: [{key: node-role.kubernetes.io/etcd, operator: Exists}]
{{- end }}
tolerations:
  {{- $taints := list "node-role.kubernetes.io/control-plane" "node-role.kubernetes.io/master" "node-role.kubernetes.io/etcd" "CriticalAddonsOnly" }}
  {{- range concat $taints $.Values.tolerate | uniq }}
  - {key: {{ . }}, operator: Exists}
  {{- end }}
  {{- range $.Values.tolerations }}
  - {{ toJson . }}
  {{- end }}
{{- end -}}

{{- define "backstay.image" -}}
{{- $repository := required "set `image.repository` to the backstay image in your registry" .Values.image.repository -}}
{{- printf "%s:%s" $repository (.Values.image.tag | default .Chart.AppVersion) -}}
{{- end -}}

{{/* A list of {name, path, readOnly, source}: each volume, and where it is mounted. */}}
{{- define "backstay.volumes" -}}
{{- $values := .root.Values -}}
{{- $description := .description -}}
{{- $found := list (dict "name" "configuration" "path" "/etc/backstay" "readOnly" true "source" (dict "configMap" (dict "name" .description.name))) -}}

{{- $companions := dict -}}
{{- if not .maintains -}}
  {{- $layouts := get (.root.Files.Get "files/known.yaml" | fromYaml) "companions" -}}
  {{- range .description.companions -}}
    {{- $layout := get $layouts . | default (dict "mounts" (dict (clean .) "")) -}}
    {{- /* The data directory of a distribution follows from the path of etcd's CA. */ -}}
    {{- $data := $layout.dataDir | default "DATA" -}}
    {{- range $description.pki -}}
      {{- if and $layout.authority (hasSuffix ($layout.authority | default "") .) }}{{ $data = trimSuffix $layout.authority . }}{{ end -}}
    {{- end -}}
    {{- range $path, $type := $layout.mounts -}}
      {{- $companions = merge $companions (dict (replace "DATA" $data $path) $type) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- $seen := include "backstay.outermost" (keys $companions) | fromJsonArray -}}

{{- /* Only these files, and not their directory, which also has the keys of the CA and of the server. */ -}}
{{- $files := concat (ternary list .description.pki .maintains) .description.authorities | uniq -}}
{{- $number := 0 -}}
{{- range $files -}}
  {{- if has . (include "backstay.outermost" (append $seen .) | fromJsonArray) -}}
    {{- /* The kubelet checks the type, but on Talos it cannot see /system, which has etcd's certificates. */ -}}
    {{- $source := ternary (dict "path" .) (dict "path" . "type" (has . $description.pki | ternary "File" "FileOrCreate")) (hasPrefix "/system/" .) -}}
    {{- $found = append $found (dict "name" (include "backstay.numbered" (list "pki" $number)) "path" . "readOnly" true "source" (dict "hostPath" $source)) -}}
    {{- $number = add1 $number -}}
  {{- end -}}
{{- end -}}
{{- range $number, $path := $seen -}}
  {{- $source := dict "path" $path -}}
  {{- with get $companions $path }}{{ $_ := set $source "type" . }}{{ end -}}
  {{- $found = append $found (dict "name" (printf "companions-%d" $number) "path" $path "readOnly" true "source" (dict "hostPath" $source)) -}}
{{- end -}}

{{- /* Our image has no etcd. For a drill, the pod runs the program in the image of the cluster's own etcd. */ -}}
{{- $images := ternary "/var/lib/rancher/rke2/agent/containerd" "/var/lib/containerd" (has "rke2" .description.companions) -}}
{{- $isNew := and (not (has $images $seen)) (has $images (include "backstay.outermost" (append $seen $images) | fromJsonArray)) -}}
{{- if and .description.maintain (not .maintains) (not .restarts) $isNew -}}
  {{- $found = append $found (dict "name" "images" "path" $images "readOnly" true "source" (dict "hostPath" (dict "path" $images "type" "DirectoryOrCreate"))) -}}
{{- end -}}

{{- $found = append $found (dict "name" "state" "path" .description.state "source" (dict "hostPath" (dict "path" .description.state "type" "DirectoryOrCreate"))) -}}
{{- /* A missing disk must not keep the pod from starting, so a share is reached through /mnt or /media. */ -}}
{{- $number = 0 -}}
{{- $places := list -}}
{{- range append .description.places .description.scratch | compact }}{{ $places = append $places (regexReplaceAll "^(/mnt|/media)/.*" (clean .) "${1}") }}{{ end -}}
{{- range include "backstay.outermost" (append $places .description.state) | fromJsonArray -}}
  {{- if ne . $description.state -}}
    {{- $found = append $found (dict "name" (include "backstay.numbered" (list "copies" $number)) "path" . "source" (dict "hostPath" (dict "path" . "type" "DirectoryOrCreate"))) -}}
    {{- $number = add1 $number -}}
  {{- end -}}
{{- end -}}
{{- with $description.metrics -}}
  {{- $found = append $found (dict "name" "metrics" "path" . "source" (dict "hostPath" (dict "path" . "type" "Directory"))) -}}
{{- end -}}
{{- with $description.signingKey -}}
  {{- $found = append $found (dict "name" "signing-key" "path" "/run/secrets/backstay" "readOnly" true "source" (dict "secret" (dict "secretName" . "defaultMode" 0400))) -}}
{{- end -}}
{{- if .maintains -}}
  {{- $found = append $found (dict "name" "identity" "path" "/run/secrets/backstay-identity" "readOnly" true "source" (dict "secret" (dict "secretName" $values.secrets.identity "defaultMode" 0400))) -}}
{{- end -}}
{{- with $values.secrets.files -}}
  {{- $found = append $found (dict "name" "files" "path" "/run/secrets/backstay-files" "readOnly" true "source" (dict "secret" (dict "secretName" . "defaultMode" 0400 "optional" true))) -}}
{{- end -}}
{{- if include "backstay.alertKeys" .root | fromJson -}}
  {{- $found = append $found (dict "name" "alerts" "path" "/run/secrets/backstay-alerts" "readOnly" true "source" (dict "secret" (dict "secretName" (printf "%s-alerts" $description.name) "defaultMode" 0400 "optional" true))) -}}
{{- end -}}
{{- append $found (dict "name" "scratch" "path" "/scratch" "source" (dict "emptyDir" (dict "sizeLimit" $values.scratch))) | toJson -}}
{{- end -}}

{{- define "backstay.numbered" -}}
{{- index . 0 }}{{ with index . 1 }}-{{ . }}{{ end -}}
{{- end -}}
