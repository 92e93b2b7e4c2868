{{- /* These objects are not hooks, because tools delete hooks, and the claim keeps the first node's data. */ -}}
{{- if (.Values.restore).location }}
{{- $name := include "viewline.name" . }}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- fail "restore.location needs a new deployment: uninstall this one, or install under another name" }}
{{- end }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- if regexMatch (printf "^data-%s-[1-9][0-9]*$" $name) .metadata.name }}
{{- fail (printf "restore.location needs new volumes: delete the claim %s, or install under another name" .metadata.name) }}
{{- end }}
{{- end }}
{{- if include "viewline.bootstrap" . }}
{{- fail "restore.location needs bootstrap=false, so that a failed restore cannot end in an empty cluster" }}
{{- end }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-0
  labels: {{ include "viewline.labels" (list . "node") }}
  annotations: {helm.sh/resource-policy: keep, argocd.argoproj.io/sync-options: Prune=false}
spec:
  {{- include "viewline.claim" . | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  # A Job cannot change, so each attempt has its own.
  name: {{ trunc 48 $name }}-restore-{{ list .Release.Revision $name .Values | toJson | sha256sum | trunc 6 }}
  labels: {{ include "viewline.labels" (list . "restore") }}
spec:
  backoffLimit: 0
  template:
    {{- include "viewline.backupPod" (list . "restore") | nindent 4 }}
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $name }}-0}
      containers:
        - name: restore
          {{- include "viewline.backupContainer" . | nindent 10 }}
            - {name: data, mountPath: /var/lib/viewline}
          args:
            - restore
            - {{ include "viewline.location" (list . "restore") }}
            - --into=/var/lib/viewline
            {{- with .Values.backend }}
            - --backend={{ . }}
            {{- end }}
            {{- with .Values.shards }}
            - --shards={{ . }}
            {{- end }}
            {{- range .Values.extraArgs }}
            {{- if regexMatch "^--(placement|split|key-format|log)=" (toString .) }}
            - {{ quote . }}
            {{- end }}
            {{- end }}
            {{- range .Values.restore.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env: {{ include "viewline.locationEnv" . }}
          resources: {{ toJson .Values.resources }}
{{- end }}
