#!/usr/bin/env bash
# usage: containers.sh [ENGINE/BACKEND...] [-TEST-FLAG...]
#
# Runs the manual's procedures on real engines: compose, kubernetes and systemd, by default with vr and raft. It needs
# root on Debian or Ubuntu, and micromamba. The ENGINE backup-job runs only the chart's backup Job on Kubernetes.
set -euo pipefail
cd "$(dirname "$0")/.."
previous=d50b9eba # the release from which the tests upgrade
packages=(kubernetes-{server,node,client}'==1.34.3' kubernetes-helm==4.2.0 etcd==3.4.16 coredns==1.8.4
  docker-compose==5.5.1)
cache=${XDG_CACHE_HOME:-$HOME/.cache}/viewline/containers
platform=linux/$(go env GOHOSTARCH)

cases=()
while [[ $# != 0 && $1 != -* ]]; do
  [[ $1 =~ ^(compose|kubernetes|systemd|backup-job)/(vr|raft)$ ]] || { sed -n '2,5s/^# \?//p' "$0" >&2 && exit 2; }
  cases+=("$1")
  shift
done
if [ ${#cases[@]} = 0 ]; then cases=({systemd,compose,kubernetes,backup-job}/{vr,raft}); fi

selects() { [[ ${cases[*]} =~ $1 ]]; }
programs=(containerd /usr/lib/cni/bridge iptables-legacy ip busybox curl jq openssl micromamba)
if selects compose; then programs+=(dockerd); fi
if selects systemd; then programs+=(mmdebstrap systemd-nspawn); fi
if [ "$UID" != 0 ] || ! type "${programs[@]}" >/dev/null; then
  echo "run this as root, with micromamba and these packages: docker.io containerd containernetworking-plugins" \
    "iptables iproute2 busybox-static curl jq openssl mmdebstrap systemd-container" >&2
  exit 2
fi

# once DIRECTORY FUNCTION lets the function create the directory, unless an earlier run has finished that.
once() {
  if [ -e "$1.done" ]; then return; fi
  echo "preparing $1"
  rm -rf "$1"
  "$2" "$1"
  touch "$1.done"
}
install_tools() { micromamba create --yes --quiet --prefix "$1" --override-channels --channel conda-forge "${packages[@]}"; }
install_debian() { unshare --mount mmdebstrap --quiet --variant=apt --include=systemd-sysv,dbus,iproute2,passwd bookworm "$1"; }
build_previous() {
  git -c 'safe.directory=*' clone --quiet --no-checkout . "$1"
  git -C "$1" checkout --quiet $previous
  go run -C "$1/packaging" . --platforms "$platform"
}
build_current() {
  go run -C packaging . --platforms "$platform" --out "$1/dist"
  cp -r contrib "$1/"
  git ls-files -z --others --ignored --exclude-standard --directory contrib | (cd "$1" && xargs -0r rm -r) # such as .env
  go test -tags e2e -vet=off -c -o "$1/test" ./internal/testing/deployment
}
digest() { git hash-object --stdin | cut -c1-12; }

tools=$cache/tools-$(echo "${packages[*]}" | digest)
current=$PWD/bin/containers/$({ git rev-parse HEAD && git diff HEAD; } | digest)
mkdir -p "$cache"
once "$tools" install_tools
if selects systemd; then once "$cache/debian" install_debian; fi
if selects 'systemd|compose|kubernetes'; then once "$cache/$previous" build_previous; fi
once "$current" build_current

cd internal/testing/deployment
failed=()
for case in "${cases[@]}"; do
  engine=${case%/*} SECONDS=0
  tests=^Test${engine^}
  if [ "$engine" = backup-job ]; then
    engine=kubernetes
    tests=^TestBackupJob
  fi
  PATH=$tools/bin:$PATH DEBIAN_ROOT=$cache/debian ./lab.sh "$engine" "$current/test" -test.v -test.timeout 1h \
    -test.run "$tests" -backend "${case#*/}" -previous "$cache/$previous" -current "$current" "$@" ||
    { failed+=("$case") && continue; }
  echo "$case has passed in $SECONDS s"
done
if [ ${#failed[@]} != 0 ]; then echo "failed: ${failed[*]}" >&2 && exit 1; fi
