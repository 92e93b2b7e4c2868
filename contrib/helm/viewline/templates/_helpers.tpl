{{/* Kubernetes accepts a StatefulSet with a longer name, but then cannot label its pods with their revision. */}}
{{- define "viewline.name" -}}
{{- $name := .Values.fullnameOverride | default .Release.Name -}}
{{- if gt (len $name) 52 }}{{ fail "the name has over 52 characters: set a shorter fullnameOverride" }}{{ end -}}
{{- if not (regexMatch "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$" $name) -}}
{{- fail (printf "%q cannot name a Service: set a fullnameOverride of lower-case letters, digits and hyphens" $name) -}}
{{- end -}}
{{- $name -}}
{{- end }}

{{/* The labels of a component. The argument is a list of the context and the component's name. */}}
{{- define "viewline.labels" -}}
{{- dict "app.kubernetes.io/name" "viewline" "app.kubernetes.io/instance" (include "viewline.name" (first .))
    "app.kubernetes.io/component" (last .) | toJson -}}
{{- end }}

{{- define "viewline.domain" -}}
{{ include "viewline.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The first three nodes. The list does not depend on .Values.nodes, so scaling restarts no pod. */}}
{{- define "viewline.addresses" -}}
{{- range until 3 }}{{ if . }},{{ end }}
{{- include "viewline.name" $ }}-{{ . }}.{{ include "viewline.domain" $ }}:7001{{ end }}
{{- end }}

{{/*
The second argument's keys replace those of the first. Defaults are here, because --reuse-values ignores new ones in
values.yaml.
*/}}
{{- define "viewline.override" -}}
{{- $result := first . -}}
{{- range $key, $value := last . }}{{ $_ := set $result $key $value }}{{ end -}}
{{- toJson $result -}}
{{- end }}

{{/* The start of a pod template. The argument is as for viewline.labels. */}}
{{- define "viewline.pod" -}}
{{- $labels := include "viewline.labels" . -}}
{{- $values := (first .).Values -}}
metadata:
  labels: {{ $labels }}
  {{- $ofJobs := has (last .) (list "backup" "restore") | ternary ($values.backup).podAnnotations nil }}
  {{- with merge dict (default dict $ofJobs) (default dict $values.podAnnotations) }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  enableServiceLinks: false # VIEWLINE_* variables set flags
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 30
  imagePullSecrets: {{ toJson $values.imagePullSecrets }}
  nodeSelector: {{ toJson $values.nodeSelector }}
  tolerations: {{ toJson $values.tolerations }}
  {{- with $values.priorityClassName }}
  priorityClassName: {{ quote . }}
  {{- end }}
  {{- with $values.topologySpreadConstraints }}
  topologySpreadConstraints:
    {{- range . }}
    - {{ include "viewline.override" (list (dict "labelSelector" (dict "matchLabels" (fromJson $labels))) .) }}
    {{- end }}
  {{- end }}
  {{- $security := dict "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532
      "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
  securityContext: {{ include "viewline.override" (list $security $values.podSecurityContext) }}
{{- end }}

{{- define "viewline.container" -}}
image: {{ required "set image to the viewline image in your registry" .Values.image | quote }}
{{- $security := dict "readOnlyRootFilesystem" true "allowPrivilegeEscalation" false
    "capabilities" (dict "drop" (list "ALL")) }}
securityContext: {{ include "viewline.override" (list $security .Values.securityContext) }}
{{- end }}

{{- define "viewline.tokenSecret" -}}
{{ .Values.tokenSecret | default (print (include "viewline.name" .) "-token") }}
{{- end }}

{{/* "true" if empty nodes may form a new cluster, and otherwise empty. */}}
{{- define "viewline.bootstrap" -}}
{{ if ne (toString .Values.bootstrap) "false" }}true{{ end }}
{{- end }}

{{/* The spec of a node's volume claim. */}}
{{- define "viewline.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.storage.className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests:
    storage: {{ quote .Values.storage.size }}
{{- end }}

{{/* The init container, if any, that puts ca.crt into the volume "ca", so that no client sees the join token. */}}
{{- define "viewline.fetchCA" -}}
{{- $fingerprint := .Values.gateway.caFingerprint -}}
{{- if not .Values.gateway.caSecret -}}
- name: fetch-ca
  {{- include "viewline.container" . | nindent 2 }}
  args:
    - cert
    - fetch
    - --coordinators={{ include "viewline.addresses" . }}
    {{- if $fingerprint }}
    - {{ print "--ca-fingerprint=" $fingerprint | toJson }}
    {{- else }}
    - --token-file=/run/secrets/viewline/token
    {{- end }}
    - --out=/var/lib/viewline
    - --timeout=5m
  resources: {{ toJson .Values.gateway.resources }}
  volumeMounts:
    - {name: ca, mountPath: /var/lib/viewline}
    {{- if not $fingerprint }}
    - {name: token, mountPath: /run/secrets/viewline, readOnly: true}
    {{- end }}
{{- else if $fingerprint -}}
{{- fail "set only one of gateway.caSecret and gateway.caFingerprint" -}}
{{- end -}}
{{- end }}

{{/* The volumes of a pod with viewline.fetchCA. */}}
{{- define "viewline.caVolumes" -}}
{{- with .Values.gateway.caSecret -}}
- name: ca
  secret: {secretName: {{ quote . }}, defaultMode: 0440, items: [{key: ca.crt, path: ca.crt}]}
{{- else -}}
- {name: ca, emptyDir: {}}
{{- if not .Values.gateway.caFingerprint }}
- name: token
  secret: {secretName: {{ include "viewline.tokenSecret" . | quote }}, defaultMode: 0440}
{{- end }}
{{- end }}
{{- end }}

{{/* The values of backup as JSON, with the defaults that --reuse-values would miss. */}}
{{- define "viewline.backup" -}}
{{- $defaults := dict "keepFull" 7 "maxAge" "26h" "deadlineSeconds" 82800 "resources" .Values.gateway.resources -}}
{{- include "viewline.override" (list $defaults .Values.backup) -}}
{{- end }}

{{/*
A location as an argument. The argument is a list of the context and "backup" or "restore". A directory outside the
claim would disappear with its pod.
*/}}
{{- define "viewline.location" -}}
{{- $values := (first .).Values -}}
{{- $location := (get $values (last .)).location | default "" -}}
{{- $inClaim := and ($values.backup).claim (hasPrefix "/backups/" (print (clean $location) "/")) -}}
{{- if not (or $inClaim (hasPrefix "s3://" $location)) -}}
{{- fail (printf "set %s.location to s3://BUCKET/PREFIX, or to /backups/NAME together with backup.claim" (last .)) -}}
{{- end -}}
{{- toJson $location -}}
{{- end }}

{{/* The start of a pod template that reaches the backups, up to its volumes. The argument is as for viewline.labels. */}}
{{- define "viewline.backupPod" -}}
{{- $backup := (first .).Values.backup | default dict -}}
{{ include "viewline.pod" . }}
  restartPolicy: Never
  {{- with $backup.serviceAccountName }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  volumes:
    {{- with $backup.claim }}
    - name: backups
      persistentVolumeClaim: {claimName: {{ quote . }} }
    {{- end }}
    {{- with $backup.caSecret }}
    - name: s3-ca
      secret: {secretName: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}
    {{- end }}
    - {name: tmp, emptyDir: {}}
{{- end }}

{{/* The start of a container of viewline.backupPod, up to its mounts. */}}
{{- define "viewline.backupContainer" -}}
{{ include "viewline.container" . }}
terminationMessagePolicy: FallbackToLogsOnError
{{- with (.Values.backup).envSecret }}
envFrom:
  - secretRef: {name: {{ quote . }} }
{{- end }}
volumeMounts:
  {{- if (.Values.backup).claim }}
  - {name: backups, mountPath: /backups}
  {{- end }}
  {{- if (.Values.backup).caSecret }}
  - {name: s3-ca, mountPath: /run/secrets/s3, readOnly: true}
  {{- end }}
  - {name: tmp, mountPath: /tmp}
{{- end }}

{{/* The variables with which every step reaches the location, as JSON. No flag but --insecure affects that. */}}
{{- define "viewline.locationEnv" -}}
{{- $env := list -}}
{{- range (.Values.backup).extraArgs -}}
{{- if regexMatch "^--insecure(=|$)" . -}}
{{- $value := trimPrefix "--insecure" . | trimPrefix "=" | default "true" -}}
{{- $env = list (dict "name" "VIEWLINE_INSECURE" "value" $value) -}}
{{- end -}}
{{- end -}}
{{- if (.Values.backup).caSecret -}}
{{- $env = append $env (dict "name" "AWS_CA_BUNDLE" "value" "/run/secrets/s3/ca.crt") -}}
{{- end -}}
{{- toJson $env -}}
{{- end }}
