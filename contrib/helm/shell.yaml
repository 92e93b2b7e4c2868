# A shell in the volume of a stopped node: see docs/operate/CONTAINERS.md. For another node, replace viewline-0 twice.
# Set the ids if the chart's podSecurityContext changes them.
apiVersion: v1
kind: Pod
metadata:
  name: shell
  labels: &node {statefulset.kubernetes.io/pod-name: viewline-0}
spec:
  # The volume is attached to the machine of the node's pod. Without that pod, the shell's own label allows any machine.
  affinity:
    podAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: *node}}
  tolerations: [{operator: Exists}]
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 1
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: shell
      image: busybox
      imagePullPolicy: IfNotPresent
      command: [sleep, "86400"]
      workingDir: /data
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts: [{name: data, mountPath: /data}]
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-viewline-0}
