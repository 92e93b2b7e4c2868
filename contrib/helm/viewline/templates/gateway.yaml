{{- $labels := include "viewline.labels" (list . "gateway") -}}
{{- $name := print (include "viewline.name" .) "-gateway" -}}
{{- $host := print $name "." .Release.Namespace -}}
{{- $tls := .Values.gateway.tlsSecret -}}
{{- if not (.Values.restore).location }}
{{- if and .Values.gateway.replicas (not $tls) (not .Values.gateway.plaintext) -}}
{{- fail "set gateway.tlsSecret to a TLS Secret, or gateway.plaintext=true to send tokens and data unencrypted" -}}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  selector: {{ $labels }}
  ports:
    - {name: gateway, port: 7080}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ $labels }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  replicas: {{ .Values.gateway.replicas }}
  selector:
    matchLabels: {{ $labels }}
  template:
    {{- include "viewline.pod" (list . "gateway") | nindent 4 }}
      {{- if .Values.antiAffinity }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{ $labels }}
      {{- end }}
      {{- with include "viewline.fetchCA" . }}
      initContainers:
        {{- . | nindent 8 }}
      {{- end }}
      containers:
        - name: gateway
          {{- include "viewline.container" . | nindent 10 }}
          args:
            - gateway
            - --listen=:7080
            - --coordinators={{ include "viewline.addresses" . }}
            - --identity=/var/lib/viewline
            {{- if $tls }}
            - --tls-cert=/run/secrets/tls/tls.crt
            - --tls-key=/run/secrets/tls/tls.key
            {{- else if .Values.gateway.plaintext }}
            - --insecure # allows plaintext HTTP; connections to the nodes still use TLS
            - --allow-host={{ $name }},{{ $host }},{{ $host }}.svc,{{ $host }}.svc.{{ .Values.clusterDomain }}
            {{- end }}
            {{- range .Values.gateway.extraArgs }}
            - {{ quote . }}
            {{- end }}
          ports:
            - {name: gateway, containerPort: 7080}
          {{- range $probe, $path := dict "livenessProbe" "/healthz" "readinessProbe" "/readyz" }}
          {{ $probe }}:
            httpGet: {scheme: {{ if $tls }}HTTPS{{ else }}HTTP{{ end }}, port: gateway, path: {{ $path }} }
            periodSeconds: 5
            timeoutSeconds: 5
          {{- end }}
          lifecycle:
            preStop:
              sleep: {seconds: 5} # until the Service sends no new connections
          resources: {{ toJson .Values.gateway.resources }}
          volumeMounts:
            - {name: ca, mountPath: /var/lib/viewline, readOnly: true}
            {{- if $tls }}
            - {name: tls, mountPath: /run/secrets/tls, readOnly: true}
            {{- end }}
      volumes:
        {{- include "viewline.caVolumes" . | nindent 8 }}
        {{- if $tls }}
        - name: tls
          secret: {secretName: {{ quote $tls }}, defaultMode: 0440}
        {{- end }}
{{- end }}
