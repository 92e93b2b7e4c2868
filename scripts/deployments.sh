#!/usr/bin/env bash
# Validates the Compose file and the Helm chart, and runs what they render in namespaces, with the static binary in
# VIEWLINE_TEST_BINARY. It needs root on Linux. Arguments go to go test, for example: -run TestHelm/raft.
set -euo pipefail
cd "$(dirname "$0")/.."

# Without micromamba, helm, kube-apiserver, kubectl, etcd and docker-compose must be on PATH.
packages=(kubernetes-helm==4.2.0 kubernetes-server==1.34.3 kubernetes-client==1.34.3 etcd==3.4.16 docker-compose==5.5.1)
tools=${XDG_CACHE_HOME:-$HOME/.cache}/viewline/deploy
if command -v micromamba >/dev/null && [ "$(cat "$tools/installed" 2>/dev/null)" != "${packages[*]}" ]; then
  rm -rf "$tools"
  micromamba create --yes --prefix "$tools" --channel conda-forge "${packages[@]}" >/dev/null
  echo "${packages[*]}" >"$tools/installed"
fi

# In its own namespaces, the test reaches no other host, and leaves no process behind.
PATH=$tools/bin:$PATH go test -tags e2e -vet=off -count 1 -parallel 5 -timeout 20m -v \
  -exec 'unshare --net --pid --mount-proc --kill-child' ./internal/testkit/deployment \
  -viewline "$VIEWLINE_TEST_BINARY" "$@"
