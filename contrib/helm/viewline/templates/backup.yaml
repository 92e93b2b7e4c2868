{{- $backup := include "viewline.backup" . | fromJson -}}
{{- if and $backup.schedule (not (.Values.restore).location) }}
{{- $name := include "viewline.name" . }}
{{- $location := include "viewline.location" (list . "backup") }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ trunc 45 $name }}-backup # at most 52 characters
  labels: {{ include "viewline.labels" (list . "backup") }}
spec:
  schedule: {{ quote $backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      activeDeadlineSeconds: {{ int $backup.deadlineSeconds }}
      {{- if $backup.keepFull }}
      # Another pod would read all backups again, only to meet the same damage or refusal.
      podFailurePolicy:
        rules:
          - action: FailJob
            onExitCodes: {containerName: prune, operator: In, values: [1, 5, 7, 8]}
      {{- end }}
      template:
        {{- include "viewline.backupPod" (list . "backup") | nindent 8 }}
            {{- include "viewline.caVolumes" . | nindent 12 }}
          # Init containers run in order, so old backups are pruned only after a new one has succeeded.
          initContainers:
            {{- include "viewline.fetchCA" . | nindent 12 }}
          {{- if not $backup.keepFull }}
          containers:
          {{- end }}
            - name: backup
              {{- include "viewline.backupContainer" . | nindent 14 }}
                - {name: ca, mountPath: /var/lib/viewline, readOnly: true}
              args:
                - backup
                - {{ $location }}
                - --coordinators={{ include "viewline.addresses" . }}
                - --identity=/var/lib/viewline
                {{- range $backup.extraArgs }}
                - {{ quote . }}
                {{- end }}
              env:
                - name: VIEWLINE_TOKEN
                  valueFrom:
                    secretKeyRef: {name: {{ $backup.tokenSecret | default (print $name "-backup") | quote }}, key: token}
                # All pods of a Job make one backup together, so retries do not displace older backups.
                - name: VIEWLINE_IDEMPOTENCY_KEY
                  valueFrom:
                    fieldRef: {fieldPath: "metadata.labels['batch.kubernetes.io/controller-uid']"}
                {{- if $backup.keepFull }}
                - {name: VIEWLINE_PRUNE_WHEN_FULL, value: "true"}
                - {name: VIEWLINE_KEEP_FULL, value: "{{ int $backup.keepFull }}"}
                {{- end }}
                {{- range include "viewline.locationEnv" . | fromJsonArray }}
                - {{ toJson . }}
                {{- end }}
              resources: {{ toJson $backup.resources }}
          {{- if $backup.keepFull }}
          containers:
            - name: prune
              {{- include "viewline.backupContainer" . | nindent 14 }}
              args: [backup, prune, {{ $location }}, "--keep-full={{ int $backup.keepFull }}"]
              env: {{ include "viewline.locationEnv" . }}
              resources: {{ toJson $backup.resources }}
          {{- end }}
{{- end }}
