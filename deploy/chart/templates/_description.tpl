{{/*
What the objects need to know of the cluster, from `configuration`: the fields of `Deployment` in src/backstay/backups/deploy/deployment.py.
Each definition returns JSON.
*/}}

{{- define "backstay.configuration" -}}
{{- $configuration := required "set `configuration` to specify what to back up and where to store it (see values.yaml)" .Values.configuration -}}
{{- if kindIs "string" $configuration -}}
  {{- $configuration = fromToml $configuration -}}
  {{- with $configuration.Error }}{{ fail (printf "`configuration` is not valid TOML: %s" .) }}{{ end -}}
{{- end -}}
{{- toJson $configuration -}}
{{- end -}}

{{/*
The alert receivers that must not be in the ConfigMap, as src/backstay/backups/deploy/alert_secret.py selects them: the original
value behind each key of the Secret.
*/}}
{{- define "backstay.alertKeys" -}}
{{- $alert := (include "backstay.configuration" . | fromJson).alert | default list -}}
{{- $keys := dict -}}
{{- range $index, $receiver := ternary $alert (list $alert) (kindIs "slice" $alert) -}}
  {{- $value := trim $receiver -}}
  {{- if regexMatch "^file:/run/secrets/backstay-alerts/[^/]+$" $value -}}
    {{- $_ := set $keys (base $value) $receiver -}}
  {{- else if and (regexMatch "^(([a-z]+\\+)?https?://|/\\S*\\s|file:)" $value) (not (hasPrefix "file:/run/secrets/" $value)) -}}
    {{- $_ := set $keys (printf "alert-%d" (add1 $index)) $receiver -}}
  {{- end -}}
{{- end -}}
{{- toJson $keys -}}
{{- end -}}

{{/* The command that creates the Secret with the alert receivers, without their values. */}}
{{- define "backstay.createAlertSecret" -}}
kubectl create secret generic {{ (include "backstay.description" . | fromJson).name }}-alerts -n {{ .Release.Namespace }}
{{- range $key, $receiver := include "backstay.alertKeys" . | fromJson }} --from-literal={{ $key }}=...{{ end -}}
{{- end -}}

{{/* backstay.toml, with a reference to the Secret in place of each secret alert receiver. */}}
{{- define "backstay.toml" -}}
{{- $text := include "backstay.givenToml" . -}}
{{- $keys := include "backstay.alertKeys" . | fromJson -}}
{{- range $key, $receiver := $keys -}}
  {{- $reference := printf "file:/run/secrets/backstay-alerts/%s" $key -}}
  {{- $text = $text | replace (toRawJson $receiver) (quote $reference) | replace (squote $receiver) (quote $reference) -}}
  {{- $alert := (fromToml $text).alert -}}
  {{- if and (ne $receiver $reference) (has $receiver (ternary $alert (list $alert) (kindIs "slice" $alert))) -}}
    {{- fail (printf "replace the secret receiver in `alert` with %q, then run: %s" $reference (include "backstay.createAlertSecret" $)) -}}
  {{- end -}}
{{- end -}}
{{- /* An upgrade must not end alerts that have worked so far. */ -}}
{{- $secret := printf "%s-alerts" (include "backstay.description" . | fromJson).name -}}
{{- if and $keys .Release.IsUpgrade -}}
  {{- if not (lookup "v1" "Secret" .Release.Namespace $secret) -}}
    {{- fail (printf "the Secret from which the pods read their alert receivers does not exist. Run: %s" (include "backstay.createAlertSecret" .)) -}}
  {{- end -}}
{{- end -}}
{{- $text -}}
{{- end -}}

{{/* `configuration` as TOML. JSON's strings, numbers, booleans and lists mean the same in TOML. */}}
{{- define "backstay.givenToml" -}}
{{- if kindIs "string" .Values.configuration -}}
{{- .Values.configuration -}}
{{- else -}}
{{- range $key, $value := .Values.configuration }}{{ if not (kindIs "map" $value) }}
{{- $key }} = {{ toRawJson $value }}
{{ end }}{{ end -}}
{{- range $section, $tables := .Values.configuration }}{{ if kindIs "map" $tables }}{{ range $name, $table := $tables }}
[{{ $section }}.{{ toRawJson $name }}]
{{- range $key, $value := $table }}
{{ $key }} = {{ toRawJson $value }}
{{- end }}
{{ end }}{{ end }}{{ end -}}
{{- end -}}
{{- end -}}

{{- define "backstay.description" -}}
{{- $configuration := include "backstay.configuration" . | fromJson -}}
{{- $clusters := $configuration.clusters | default dict -}}
{{- $chosen := .Values.cluster -}}
{{- if and (not $chosen) (eq (len $clusters) 1) }}{{ $chosen = keys $clusters | first }}{{ end -}}
{{- $names := keys $clusters | sortAlpha | join ", " | default "none" -}}
{{- if not $chosen }}{{ fail (printf "set `cluster` to one of the clusters in `configuration`: %s" $names) }}{{ end -}}
{{- if not (hasKey $clusters $chosen) -}}
  {{- fail (printf "`cluster` is %q, but the clusters in `configuration` are: %s" $chosen $names) -}}
{{- end -}}
{{- $cluster := get $clusters $chosen -}}

{{- /* Kubernetes' names, different for each cluster. */ -}}
{{- $name := regexReplaceAll "[^a-z0-9]+" (lower $chosen) "-" | trunc 30 | trimAll "-" -}}
{{- if ne $name $chosen }}{{ $name = printf "%s-%s" $name (sha256sum $chosen | trunc 6) }}{{ end -}}

{{- /* Where the copies go: directories of the node, or storages that need credentials. */ -}}
{{- $places := list -}}
{{- $authorities := list -}}
{{- $hasRepository := false -}}
{{- $needsSecret := and (not (empty $cluster.user)) (empty .Values.secrets.password) -}}
{{- range $cluster.repositories -}}
  {{- $repository := get ($configuration.repositories | default dict) . -}}
  {{- if not $repository }}{{ fail (printf "`configuration` does not define the repository %q, which is used by the cluster %q" . $chosen) }}{{ end -}}
  {{- $hasRepository = or $hasRepository (ne (toString $repository.form) "plain") -}}
  {{- $location := $repository.location -}}
  {{- if not (regexMatch "^[A-Za-z][A-Za-z0-9+.-]*://" $location) -}}
    {{- $places = append $places (clean $location) -}}
  {{- else -}}
    {{- $url := urlParse $location -}}
    {{- if eq $url.scheme "file" }}{{ $places = append $places (clean $url.path) }}{{ else }}{{ $needsSecret = true }}{{ end -}}
    {{- with regexFind "(^|&)ca=[^&]*" $url.query -}}
      {{- /* urlParse decodes only paths. */ -}}
      {{- $encoded := regexReplaceAll "^&?ca=" . "" -}}
      {{- $authorities = append $authorities (get (urlParse (printf "file:///%s" $encoded)) "path" | clean) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{- $isService := regexMatch "\\.[a-z0-9-]+\\.svc(\\.[a-z0-9.-]*local\\.?)?(:|/| |$)" (join " " $cluster.endpoints) -}}
{{- $timing := include "backstay.timing" (dict "configuration" $configuration "tier" $cluster.tier "known" (.Files.Get "files/known.yaml" | fromYaml)) | fromJson -}}
{{- /* Two runs must start within the five minutes for which Kubernetes keeps etcd's history, because the first may fail. */ -}}
{{- $keepsChanges := and $cluster.keep_changes $hasRepository (not $timing.hasArchive) -}}
{{- if or $keepsChanges (ne (toString $cluster.notice_deletions) "false") }}{{ $_ := set $timing "minutes" (min $timing.minutes 2) }}{{ end -}}
{{- merge $timing (dict
  "cluster" $chosen
  "name" (printf "backstay-%s" $name)
  "scratch" ($configuration.scratch_dir | default "")
  "metrics" (.Values.metricsDir | default $configuration.metrics_dir | default "")
  "state" (.Values.stateDir | default $configuration.state_dir | default "/var/lib/backstay" | clean)
  "pki" (without (list $cluster.cacert $cluster.cert $cluster.key) nil "")
  "authorities" $authorities
  "places" $places
  "isService" $isService
  "signingKey" (.Values.secrets.signingKey | default (ternary (printf "backstay-%s-signing" $name) "" $isService))
  "tlsFiles" (pick $cluster "cacert" "cert" "key")
  "needsSecret" $needsSecret
  "maintain" (eq (toString $cluster.maintain) "true")
  "companions" ($cluster.companions | default list)
) | toJson -}}
{{- end -}}

{{/* How often to check whether a backup is due, in minutes; after how many seconds to stop a run; whether there is an archive. */}}
{{- define "backstay.timing" -}}
{{- $tier := get .known.tiers .tier | default (get (.configuration.tiers | default dict) .tier) -}}
{{- if not $tier }}{{ fail (printf "the tier %q is neither built in (%s) nor defined in `configuration`" .tier (keys .known.tiers | sortAlpha | join ", ")) }}{{ end -}}
{{- if $tier.schedule -}}
{{- /* `run` reads the schedule itself. The CronJob only has to check at each of its minutes. */ -}}
{{- $schedule := trim $tier.schedule | lower -}}
{{- $isWord := regexMatch "^@?[a-z]+$" $schedule -}}
{{- $isRound := or $isWord (regexMatch "^([0-9]?[05] |[0-9]+:[0-9][05]$)" $schedule) -}}
{{- $isOnce := or (and $isWord (not (contains "hourly" $schedule))) (regexMatch "^([0-9]+ +[0-9]+ |[0-9]+:)" $schedule) -}}
{{- dict "minutes" (ternary 5 1 $isRound) "longest" (ternary 14400 3600 $isOnce) "hasArchive" (not (empty $tier.archive)) | toJson -}}
{{- else -}}
{{- $base := get .known.tiers ($tier.like | default "") | default dict -}}
{{- $every := include "backstay.minutes" ($tier.every | default $base.every) | int -}}
{{- $rpo := include "backstay.minutes" ($tier.rpo | default $base.rpo) | int -}}
{{- if not $tier.rpo }}{{ $rpo = max $rpo $every | int }}{{ end -}}
{{- $minutes := 1 -}}
{{- if ge $rpo 240 -}}
  {{- /* A run starts so early that it ends within the RPO: it may take ten minutes, and start a minute late. */ -}}
  {{- $interval := min $every (sub $rpo 11) | int -}}
  {{- range list 2 3 4 5 -}}
    {{- if le (mul . (div (add $interval . -1) .)) (add $interval 1) }}{{ $minutes = . }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- dict "minutes" $minutes "longest" (mul 60 (min $rpo 240)) "hasArchive" (not (empty $tier.archive)) | toJson -}}
{{- end -}}
{{- end -}}

{{- define "backstay.minutes" -}}
{{- if not (regexMatch "^[0-9]+ ?(m|min|h|d|w)$" (toString .)) }}{{ fail (printf "a tier's `every` and `rpo` must be durations such as 15m, 6h or 1d, not %q" (toString .)) }}{{ end -}}
{{- mul (regexFind "^[0-9]+" .) (get (dict "m" 1 "min" 1 "h" 60 "d" 1440 "w" 10080) (regexFind "[a-z]+$" .)) -}}
{{- end -}}

{{/* The paths, sorted, without duplicates and without paths inside other paths. */}}
{{- define "backstay.outermost" -}}
{{- $paths := . | uniq | sortAlpha -}}
{{- $found := list -}}
{{- range $path := $paths -}}
  {{- $isInside := false -}}
  {{- range $paths }}{{ if hasPrefix (printf "%s/" .) $path }}{{ $isInside = true }}{{ end }}{{ end -}}
  {{- if not $isInside }}{{ $found = append $found $path }}{{ end -}}
{{- end -}}
{{- toJson $found -}}
{{- end -}}
