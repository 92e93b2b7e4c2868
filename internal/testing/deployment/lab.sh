#!/usr/bin/env bash
# usage: lab.sh compose|kubernetes|systemd COMMAND...
#
# Runs a command beside an engine of its own, in new namespaces without a route out. Afterwards it removes every process,
# cgroup and file. The command gets these programs:
#   load-image FILE       with compose and kubernetes
#   cache-dns SECONDS     with kubernetes; the default is 30, as usual
#   on MACHINE COMMAND... with systemd, whose machines db1 to db3 are copies of $DEBIAN_ROOT
set -euo pipefail
host=10.77.0.1 pods=10.77.0.0/16 services=10.78.0.0/16

await() {
  local end=$((SECONDS + 300))
  until "$@" >/dev/null 2>&1; do
    if ((SECONDS > end)); then tail -n 20 "$VIEWLINE_LAB"/*.log && echo "lab: timed out: $*" && return 1; fi >&2
    sleep 1
  done
}
daemon() { "$@" >>"$VIEWLINE_LAB/$1.log" 2>&1 </dev/null & }
program() { install /dev/stdin "bin/$1" <<<"#!/bin/bash"$'\n'"$2"; }
has_cgroup2() { [ -e /sys/fs/cgroup/cgroup.controllers ]; }

create_cgroups() {
  local controllers path group
  while IFS=: read -r _ controllers path; do
    # In v2, only the root can have both processes and children with controllers.
    if has_cgroup2; then path=; elif [ -z "$controllers" ]; then continue; fi
    group=/sys/fs/cgroup/${controllers#name=}$path/${VIEWLINE_LAB##*/}
    mkdir "$group"
    cgroups+=("$group")
    if [ "$controllers" = cpuset ]; then cp "$group"/../cpuset.{cpus,mems} "$group"; fi
  done </proc/self/cgroup
}

remove_lab() {
  jobs -p | xargs -r kill -KILL
  for group in "${cgroups[@]}"; do await find "$group" -depth -type d -delete; done
  rm -rf --one-file-system "$VIEWLINE_LAB"
}

# mount_overlay SOURCE TARGET mounts a writable copy.
mount_overlay() {
  mount --mkdir -t overlay -o "lowerdir=$1,upperdir=$(mktemp -dp "$PWD"),workdir=$(mktemp -dp "$PWD")" overlay "$2"
  chmod 755 "$2"
}

# isolate keeps the daemons from changing the machine's files, cgroups and kernel settings.
isolate() {
  local directory setting controllers unified=
  if has_cgroup2; then unified=1; fi
  for directory in /etc /var /opt /usr/libexec; do mount_overlay $directory $directory; done
  rm -rf /etc/{docker,containerd,cni,resolv.conf}
  mount -t tmpfs tmpfs /run
  mount -t sysfs sysfs /sys
  if [ -n "$unified" ]; then
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    mkdir /sys/fs/cgroup/init
    echo $$ >/sys/fs/cgroup/init/cgroup.procs
    sed 's/\</+/g' /sys/fs/cgroup/cgroup.controllers >/sys/fs/cgroup/cgroup.subtree_control
  else
    mount -t tmpfs tmpfs /sys/fs/cgroup
    for controllers in $(cut -d: -f2 /proc/self/cgroup); do
      mount --mkdir -t cgroup -o "${controllers/name=/none,name=}" cgroup "/sys/fs/cgroup/${controllers#name=}"
    done
  fi
  for setting in vm/{overcommit_memory=1,panic_on_oom=0} kernel/{panic=10,panic_on_oops=1} \
    kernel/keys/{root_maxkeys=1000000,root_maxbytes=25000000}; do
    install -D /dev/stdin "/run/$setting" <<<"${setting#*=}"
    mount --bind "/run/$setting" "/proc/sys/${setting%=*}"
  done
  mount --make-rshared /

  hostname lab
  echo "nameserver $host" >/etc/resolv.conf
  printf '%s\n' "127.0.0.1 localhost lab" 10.77.1.{1\ db1,2\ db2,3\ db3} >/etc/hosts
  ip link set lo up
  ip link add lab0 address 02:00:00:00:00:01 up type bridge # otherwise its address changes when a pod leaves
  ip address add $host/16 dev lab0
  echo 1 >/proc/sys/net/ipv4/ip_forward
  for name in ip{,6}tables{,-save,-restore}; do ln -s "$(type -P xtables-legacy-multi)" "bin/$name"; done
}

# load_busybox builds the image for the manual's shell, and for the sandbox of each pod.
load_busybox() {
  install -D "$(type -P busybox)" busybox/bin/busybox
  chroot busybox /bin/busybox --install -s /bin
  tar -cf layer.tar -C busybox .
  jq -n --arg layer "sha256:$(sha256sum layer.tar | cut -c1-64)" --arg architecture "$(dpkg --print-architecture)" \
    '{$architecture, os: "linux", config: {Cmd: ["/bin/sleep", "99d"]}, rootfs: {type: "layers", diff_ids: [$layer]}}' >image.json
  jq -n '[{Config: "image.json", RepoTags: ["busybox:latest"], Layers: ["layer.tar"]}]' >manifest.json
  tar -cf busybox.tar layer.tar image.json manifest.json
  await load-image busybox.tar
}

start_compose() {
  printf '%s\n' '. {' "bind $host" 'template ANY ANY {' 'rcode NXDOMAIN' '}' '}' >Corefile
  daemon coredns
  daemon dockerd --data-root "$PWD/docker"
  mkdir -p .docker/cli-plugins
  ln -s "$(type -P docker-compose)" .docker/cli-plugins/
  program load-image 'docker load --input "$1"'
  load_busybox
}

start_control_plane() {
  local token
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" >users.csv
  openssl genrsa -out accounts.key 2048
  daemon etcd --data-dir /run/etcd
  daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir . --advertise-address $host \
    --service-cluster-ip-range $services --token-auth-file users.csv --kubelet-preferred-address-types InternalIP \
    --service-account-issuer lab --service-account-key-file accounts.key --service-account-signing-key-file accounts.key
  install -D -m 600 /dev/stdin .kube/config <<END
current-context: lab
contexts: [{name: lab, context: {cluster: lab, user: admin}}]
clusters: [{name: lab, cluster: {server: "https://$host:6443", certificate-authority: $PWD/apiserver.crt}}]
users: [{name: admin, user: {token: "$token"}}]
END
  await kubectl get --raw /readyz
  daemon kube-controller-manager --kubeconfig .kube/config --leader-elect=false --secure-port 0
  daemon kube-scheduler --kubeconfig .kube/config --leader-elect=false --secure-port 0
}

start_kubelet() {
  cat >containerd.toml <<END
version = 2
root = "$PWD/containerd"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "busybox:latest"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {bin_dir = "/usr/lib/cni", conf_dir = "/etc/cni/net.d"}
END
  install -D /dev/stdin /etc/cni/net.d/lab.conf <<END
{"cniVersion": "1.0.0", "name": "lab", "type": "bridge", "bridge": "lab0",
 "ipam": {"type": "host-local", "subnet": "$pods", "gateway": "$host", "routes": [{"dst": "$services", "gw": "$host"}]}}
END
  cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}} # only the lab reaches it
authorization: {mode: AlwaysAllow}
clusterDNS: [$host]
clusterDomain: cluster.local
evictionHard: {memory.available: 100Mi}
imageGCHighThresholdPercent: 100
failSwapOn: false
oomScoreAdj: 0
maxOpenFiles: $(ulimit -Hn)
END
  daemon containerd --config containerd.toml
  program load-image 'ctr --namespace k8s.io images import "$1"'
  load_busybox
  daemon kubelet --kubeconfig .kube/config --config kubelet.yaml --root-dir "$PWD/kubelet" --node-ip $host
  ip route add $services dev lab0
  daemon kube-proxy --kubeconfig .kube/config --cluster-cidr $pods --conntrack-max-per-core 0 --oom-score-adj 0
}

# print_volumes prints volumes that belong to root, like new disks. Each is used only once.
print_volumes() {
  cat <<END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
END
  for volume in volume-{1..40}; do
    install -d -m 700 "$volume/lost+found"
    cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: $volume}
spec:
  storageClassName: local
  capacity: {storage: 20Gi}
  accessModes: [ReadWriteOnce]
  local: {path: $PWD/$volume}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
END
  done
}

start_kubernetes() {
  start_control_plane
  start_kubelet
  printf '%s\n' '. {' "bind $host" 'kubernetes cluster.local {' "kubeconfig $PWD/.kube/config" 'ttl 30' '}' 'cache 30' \
    'reload 2s 1s' '}' >Corefile
  program cache-dns 'sed -Ei "s/^(ttl|cache) .*/\1 $1/" "$VIEWLINE_LAB/Corefile"'
  daemon coredns
  print_volumes | kubectl create -f -
  kubectl label namespace default pod-security.kubernetes.io/{enforce,warn}=restricted
  await kubectl wait --for condition=Ready node/lab
  await kubectl get serviceaccount default
}

start_systemd() {
  local machine hierarchies=(/sys/fs/cgroup/{systemd,memory,pids})
  if has_cgroup2; then hierarchies=(/sys/fs/cgroup); fi
  program on 'nsenter --all --target "$(pgrep --parent "$(<"$VIEWLINE_LAB/$1.pid")")" \
    env -i -C /root PATH=/usr/local/bin:/usr/sbin:/usr/bin "${@:2}"'
  for machine in db{1..3}; do
    mount_overlay "$DEBIAN_ROOT" "$machine"
    cp /etc/{hosts,resolv.conf} "$machine/etc/"
    echo "$machine" >"$machine/etc/hostname"
    (
      for group in "${hierarchies[@]/%//$machine}"; do mkdir "$group" && echo $BASHPID >"$group/cgroup.procs"; done
      daemon systemd-nspawn --boot --directory "$machine" --register=no --keep-unit --network-bridge lab0 \
        --console=passive --link-journal=no --resolv-conf=off
      echo $! >"$machine.pid"
    )
    await on "$machine" systemctl is-active multi-user.target
    on "$machine" sh -c "ip address add 10.77.1.${machine#db}/16 dev host0 && ip link set host0 up"
  done
}

if [[ $$ = 1 && -n ${VIEWLINE_LAB:-} ]]; then # the end of this process ends all others
  cd "$VIEWLINE_LAB"
  mkdir bin
  isolate
  "start_$1" >start.log
  cd "$OLDPWD"
  "${@:2}"
  exit
fi

VIEWLINE_LAB=$(mktemp -d /tmp/viewline-lab-XXXXXX) cgroups=()
trap remove_lab EXIT
create_cgroups
# The empty environment keeps every client from using the caller's engines and credentials.
unshare --net --mount --pid --uts --ipc --mount-proc --kill-child \
  sh -ec 'for group in $0; do echo $$ >"$group/cgroup.procs"; done; exec unshare --cgroup "$@"' "${cgroups[*]}" \
  env -i {VIEWLINE_LAB,HOME,TMPDIR}="$VIEWLINE_LAB" PATH="$VIEWLINE_LAB/bin:$PATH" DEBIAN_ROOT="${DEBIAN_ROOT:-}" "$0" "$@" &
wait $!
