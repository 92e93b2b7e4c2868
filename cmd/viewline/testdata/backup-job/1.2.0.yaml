---
# Source: viewline/templates/backup.yaml
apiVersion: batch/v1
kind: CronJob
metadata:
  name: db-backup # at most 52 characters
  labels: {"app.kubernetes.io/component":"backup","app.kubernetes.io/instance":"db","app.kubernetes.io/name":"viewline"}
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      activeDeadlineSeconds: 82800
      template:
        metadata:
          labels: {"app.kubernetes.io/component":"backup","app.kubernetes.io/instance":"db","app.kubernetes.io/name":"viewline"}
        spec:
          enableServiceLinks: false # VIEWLINE_* variables set flags
          automountServiceAccountToken: false
          terminationGracePeriodSeconds: 30
          imagePullSecrets: []
          nodeSelector: {}
          tolerations: []
          topologySpreadConstraints:
            - {"labelSelector":{"matchLabels":{"app.kubernetes.io/component":"backup","app.kubernetes.io/instance":"db","app.kubernetes.io/name":"viewline"}},"maxSkew":1,"topologyKey":"topology.kubernetes.io/zone","whenUnsatisfiable":"ScheduleAnyway"}
          securityContext: {"fsGroup":65532,"fsGroupChangePolicy":"OnRootMismatch","runAsGroup":65532,"runAsNonRoot":true,"runAsUser":65532,"seccompProfile":{"type":"RuntimeDefault"}}
          restartPolicy: Never
          volumes:
            - {name: tmp, emptyDir: {}}
            - {name: ca, emptyDir: {}}
            - name: token
              secret: {secretName: "db-token", defaultMode: 0440}
          # Init containers run in order, so old backups are pruned only after a new one has succeeded.
          initContainers:
            - name: fetch-ca
              image: "viewline"
              securityContext: {"allowPrivilegeEscalation":false,"capabilities":{"drop":["ALL"]},"readOnlyRootFilesystem":true}
              args:
                - cert
                - fetch
                - --coordinators=db-0.db.default.svc.cluster.local:7001,db-1.db.default.svc.cluster.local:7001,db-2.db.default.svc.cluster.local:7001
                - --token-file=/run/secrets/viewline/token
                - --out=/var/lib/viewline
                - --timeout=5m
              resources: {"limits":{"memory":"1Gi"},"requests":{"cpu":"100m","memory":"128Mi"}}
              volumeMounts:
                - {name: ca, mountPath: /var/lib/viewline}
                - {name: token, mountPath: /run/secrets/viewline, readOnly: true}
            - name: backup
              image: "viewline"
              securityContext: {"allowPrivilegeEscalation":false,"capabilities":{"drop":["ALL"]},"readOnlyRootFilesystem":true}
              terminationMessagePolicy: FallbackToLogsOnError
              volumeMounts:
                - {name: tmp, mountPath: /tmp}
                - {name: ca, mountPath: /var/lib/viewline, readOnly: true}
              args:
                - backup
                - "s3://backups?endpoint=http://store.invalid:9000\u0026region=test"
                - --coordinators=db-0.db.default.svc.cluster.local:7001,db-1.db.default.svc.cluster.local:7001,db-2.db.default.svc.cluster.local:7001
                - --identity=/var/lib/viewline
                - "--insecure"
              env:
                - name: VIEWLINE_TOKEN
                  valueFrom:
                    secretKeyRef: {name: "db-backup", key: token}
              resources: {"limits":{"memory":"1Gi"},"requests":{"cpu":"100m","memory":"128Mi"}}
          containers:
            - name: prune
              image: "viewline"
              securityContext: {"allowPrivilegeEscalation":false,"capabilities":{"drop":["ALL"]},"readOnlyRootFilesystem":true}
              terminationMessagePolicy: FallbackToLogsOnError
              volumeMounts:
                - {name: tmp, mountPath: /tmp}
              args: [backup, prune, "s3://backups?endpoint=http://store.invalid:9000\u0026region=test", "--keep-full=7"]
              resources: {"limits":{"memory":"1Gi"},"requests":{"cpu":"100m","memory":"128Mi"}}
