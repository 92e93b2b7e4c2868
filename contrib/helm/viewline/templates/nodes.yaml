{{- $labels := include "viewline.labels" (list . "node") -}}
{{- $backup := include "viewline.backup" . | fromJson -}}
{{- if not (.Values.restore).location }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "viewline.name" . | quote }}
  labels: {{ $labels }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes must find each other to become ready
  selector: {{ $labels }}
  ports:
    - {name: node, port: 7001}
    - {name: admin, port: 9101}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "viewline.name" . | quote }}
  labels: {{ $labels }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ $labels }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "viewline.name" . | quote }}
  labels: {{ $labels }}
spec:
  serviceName: {{ include "viewline.name" . | quote }}
  replicas: {{ .Values.nodes }}
  podManagementPolicy: Parallel # no node becomes ready alone; updates still replace one pod at a time
  selector:
    matchLabels: {{ $labels }}
  template:
    {{- include "viewline.pod" (list . "node") | nindent 4 }}
      {{- if .Values.antiAffinity }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ $labels }}
      {{- end }}
      containers:
        - name: node
          {{- include "viewline.container" . | nindent 10 }}
          args:
            - start
            - --dir=/var/lib/viewline
            - --listen=:7001
            - --admin=:9101
            - --advertise=$(POD_NAME).{{ include "viewline.domain" . }}:7001
            - --join=$(VIEWLINE_COORDINATORS)
            - --expect={{ if include "viewline.bootstrap" . }}3{{ else }}0{{ end }}
            - --token-file=/run/secrets/viewline/token
            - --backend={{ .Values.backend | default "vr" }}
            - --shards={{ .Values.shards | default 1 }}
            - --identity= # VIEWLINE_IDENTITY is only for kubectl exec
            {{- if kindIs "bool" .Values.leases }}
            - --leases={{ .Values.leases }}
            {{- end }}
            {{- with .Values.electionTimeout }}
            - --election-timeout={{ . }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: VIEWLINE_ZONE # empty before Kubernetes 1.35, so that each node is its own zone
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: VIEWLINE_COORDINATORS
              value: {{ include "viewline.addresses" . }}
            - name: VIEWLINE_IDENTITY
              value: /var/lib/viewline/tls
            {{- if $backup.schedule }}
            - name: VIEWLINE_BACKUP_MAX_AGE
              value: {{ quote $backup.maxAge }}
            {{- end }}
          ports:
            - {name: node, containerPort: 7001}
            - {name: admin, containerPort: 9101}
          startupProbe: # allows an hour to load the data
            httpGet: {scheme: HTTPS, port: admin, path: "/healthz?stopped=ignore"}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 1800
          livenessProbe: # does not depend on other nodes, or on a stopped replica, which the node reopens by itself
            httpGet: {scheme: HTTPS, port: admin, path: "/healthz?stopped=ignore"}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {scheme: HTTPS, port: admin, path: /readyz}
            # Unlike minReadySeconds, this also holds for evictions, and for Parallel in every Kubernetes version.
            initialDelaySeconds: {{ .Values.readinessDelaySeconds }}
            periodSeconds: 2
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/viewline}
            - {name: token, mountPath: /run/secrets/viewline, readOnly: true}
            - {name: tmp, mountPath: /tmp} # for commands such as viewline export
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: token # a node that has joined needs none, and any other exits with an error
          secret: {secretName: {{ include "viewline.tokenSecret" . | quote }}, defaultMode: 0440, optional: true}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        {{- include "viewline.claim" . | nindent 8 }}
{{- end }}
