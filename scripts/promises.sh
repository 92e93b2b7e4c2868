#!/usr/bin/env bash
# usage: promises.sh [STEP...]
#
# Checks that this tree is compatible with the latest release. The default is every step but migration.
#   api       No name of the packages in api/ has changed incompatibly. A removal must be recorded there instead.
#   programs  The examples of the release build and pass their tests; see examples/testdata/released.
#   names     The commands, flags, exit codes, JSON fields, HTTP routes, metrics, Protobuf field numbers and Python
#             signatures still exist.
#   chart     Each value of the Helm chart has the same effect on the manifests. It needs helm, or micromamba to install
#             it. The backup Job that the Go tests run is the one that the chart renders.
#   wire      Clients of both versions work with a cluster that has nodes of both, whichever is primary.
#   rolling   A rolling upgrade and a rollback, under load from clients of both. No transaction fails or is lost, the
#             history is strictly serializable, the replicas' states are equal, and a watch of each version gets every
#             change exactly once, in order. ROLLING_SECONDS repeats the restarts for that long.
#   joined    Nodes of `start --join` with a token and hash tags are killed with a move unfinished, and then upgraded
#             and rolled back under load while slots move. A node of the release joins a cluster of this tree.
#   backup    Both versions add to one backup destination, and each restores it into nodes of the other.
#   python    The release's Python client passes its own tests against the gateway and the nodes of this tree.
#   gateways  A gateway of this tree accepts the `seen` strings of the release, and the other way round.
#   tables    Programs of both versions write one table with different structs, while nodes restart. Its indexes stay
#             correct, and each respects a version that the other has given the table.
#   migration This tree's clients and nodes refuse a running cluster of 1.2.0, without disturbing it. After a full
#             stop, it migrates, and refuses a node that still has 1.2.0.
# Scenarios mostly wait, so JOBS of them run at a time (default: the number of cores plus one).
# The Go tests whose names begin with TestReleased check the data that each release wrote.
set -euo pipefail
cd "$(dirname "$0")/.."
export GOFLAGS=${GOFLAGS:--buildvcs=false}
module=github.com/viewline/viewline
apidiff=$PWD/bin/apidiff
jobs=${JOBS:-$(($(getconf _NPROCESSORS_ONLN) + 1))}
ports_each=5 # the most that a scenario needs

latest=d50b9eba
older=38d56346 # 1.2.0, the last release without shard format 10
steps=(api programs joined wire rolling backup python gateways tables names chart)
for step in "$@"; do
  if [[ " ${steps[*]} migration " != *" $step "* ]]; then
    echo "usage: $0 [STEP...]; steps: ${steps[*]} migration" >&2
    exit 64
  fi
done
if [ $# != 0 ]; then steps=("$@"); fi

stop() { # stops the background jobs of this shell
  local all
  all=$(jobs -p)
  if [ -n "$all" ]; then kill $all 2>/dev/null || true; fi
  wait
}
work=$(mktemp -d)
trap 'stop; rm -rf "$work" "${partial:-}"' EXIT
old=$work/$latest-viewline new=$work/today

# Package cluster has aliases for types of these packages. apidiff treats an aliased type as opaque, so they are compared
# separately.
aliased=(internal/node/{server,config,provision} internal/admin/operator)

export_api() { # export_api SOURCE FILE ARGUMENT...
  (cd -P "$1" && "$apidiff" -w "$2" "${@:3}") 2>"$work/errors" || { cat "$work/errors" >&2 && exit 1; }
}

exposed_types() { # exposed_types NAME: prints a pattern for the types of that package which programs reach through package cluster
  {
    sed -nE "s/^(type |\t)[A-Za-z]+ += $1\.([A-Za-z]+)$/\2/p" cluster/*.go
    case $1 in config) echo TLS ;; provision) echo Identities ;; esac # types of fields
  } | paste -sd'|'
}

api_changes() {
  local promised package
  promised=$(cut -d. -f1 api/*.txt | sort -u | paste -sd'|')
  export_api "$work/$latest" "$work/old-api" -m "$module"
  export_api . "$work/new-api" -m "$module"
  "$apidiff" -m -incompatible "$work/old-api" "$work/new-api" 2>/dev/null | sed -nE "\#^- \./($promised)[.:]#p"
  for package in "${aliased[@]}"; do
    export_api "$work/$latest" "$work/old-api" -allow-internal "$module/$package"
    export_api . "$work/new-api" -allow-internal "$module/$package"
    "$apidiff" -allow-internal -incompatible "$work/old-api" "$work/new-api" |
      sed -nE "/^- (\(\*)?($(exposed_types "${package##*/}"))\b/p"
  done
}

api() {
  test -x "$apidiff" || GOBIN=$PWD/bin go install golang.org/x/exp/cmd/apidiff@v0.0.0-20261211212107-2c960c75c82f
  api_changes >"$directory/changes"
  # apidiff takes a moved type for another one. A program cannot rely on the version of the wire format.
  sed -E "s#$module/internal/[a-z/]+\.##g" "$directory/changes" | sed -E '/: removed$|: changed from (.*) to \1$/d' |
    sed '/transport\.Version: value changed/d' | diff /dev/null -
  echo "the API is compatible with $latest"
}

programs() {
  local released=$directory/released patch
  cp -R examples/testdata/released "$released"
  # The example of package transport creates its certificates with an internal package.
  git archive "$latest" examples '*/example*_test.go' cluster/clustertest/faults_test.go recipes/internal/example \
    ':!examples/testdata' ':!replication/transport' | tar x -C "$released"
  find "$released" -name '*.go' -exec sed -i.released -E \
    "s#\"$module/(examples|recipes/internal)/#\"example.com/released/\1/#
     s#\"$module/internal/testing/#\"example.com/released/internal/#" {} +
  for patch in "$released"/*.patch; do
    if [ -e "$patch" ]; then git -C "$released" apply "$patch"; fi
  done
  (cd "$directory" && go work init "$OLDPWD" "$released")
  GOWORK=$directory/go.work go test -C "$released" -tags e2e ./...
  echo "the examples of $latest pass their tests"
}

names() {
  python3 -B scripts/interfaces.py programs "$work/$latest" . "$old" "$new"
  echo "the commands, JSON, routes, metrics, messages and Python API are compatible with $latest"
}

chart() {
  local version=4.2.0
  local tools=${XDG_CACHE_HOME:-$HOME/.cache}/viewline/helm-$version
  PATH=$PATH:$tools/bin
  if ! command -v helm; then
    command -v micromamba || { echo "install helm or micromamba" && exit 1; }
    micromamba create --yes --prefix "$tools" --override-channels --channel conda-forge "kubernetes-helm==$version"
  fi
  python3 -B scripts/interfaces.py chart "$work/$latest" .
  echo "the values of the chart of $latest keep their effect"
  local job=cmd/viewline/testdata/backup-job
  local render=(helm template db contrib/helm/viewline -f "$job/values.yaml" --show-only templates/backup.yaml)
  if ! "${render[@]}" | diff -wB "$job/current.yaml" -; then
    echo "the tests run an outdated Job; update it with: ${render[*]} >$job/current.yaml"
    exit 1
  fi
}

set_up() { # set_up BINARY BACKEND [FLAG...]: initializes a cluster in $directory; $everybody has its nodes' addresses
  local edits= fixed next=0 example=$work/$latest/examples/cluster.toml file=$directory/cluster.toml
  mkdir -p "$directory"
  for fixed in $(grep -oE '127\.0\.0\.1:[0-9]+' "$example" | sort -u); do
    edits+="s/\"$fixed\"/\"127.0.0.1:${ports[next++]}\"/;"
  done
  sed -E "$edits" "$example" >"$file"
  "$1" init --backend "$2" "${@:3}" "$file" >/dev/null
  everybody=$(grep '^address' "$file" | cut -d'"' -f2 | sort -u | paste -sd,)
  export VIEWLINE_COORDINATORS=$everybody
}

start() { # start BINARY MACHINE: runs the node of that machine
  local files=("$directory"/viewline-data/*-"$2"/node.toml)
  if [ ${#joining[@]} != 0 ]; then
    run "$1" "$2" start --dir "$directory/node-$2" --listen "127.0.0.1:${ports[$2]}" "${joining[@]}"
  else
    run "$1" "$2" node "${files[@]/#/--config=}"
  fi
}

run() { # run BINARY MACHINE ARGUMENT...
  "$1" "${@:3}" >>"$directory/log" 2>&1 &
  nodes[$2]=$!
}

listening() { # waits until the first coordinator accepts connections; a command gives up after 3 s of refusals
  local first=${VIEWLINE_COORDINATORS%%,*}
  timeout 60 bash -c 'until (: <"/dev/tcp/$0") 2>/dev/null; do sleep 0.1; done' "${first/://}"
}

wire() { # wire BACKEND
  local client group replica
  set_up "$old" "$1"
  start "$old" 1
  start "$new" 2
  start "$old" 3
  listening
  "$old" put --timeout 30s first value
  "$new" put --timeout 30s second value
  for replica in 2 3; do
    for group in 0 1 2; do moved "$new" "$group" "$replica"; done
    for client in "$old" "$new"; do
      test "$("$client" get first)" = value
      printf 'get first\nput "by %s" 1\nput second value\n' "$replica" | "$client" txn >/dev/null
      "$client" load internal >/dev/null
      "$client" verify internal >/dev/null
      "$client" bench --coordinators "$VIEWLINE_COORDINATORS" --duration 1s --keys 500 --callers 8 | grep SERIALIZABLE
    done
  done
  echo "nodes and clients of $latest and of today work together on $1"
}

load() { # load CLIENT-BINARY...: begins a load by a client of each, and adds to $histories
  local client
  for client in "$@"; do
    histories+=("$directory/history-${#histories[@]}")
    "$client-load" load "$(basename "$client") ${#histories[@]}" "${histories[-1]}" &
    loads+=($!)
  done
}

stop_loads() {
  local client
  for client in "${loads[@]}"; do kill "$client"; wait "$client"; done
  loads=()
}

check_histories() { # stops the loads and checks all histories
  stop_loads
  "$new-load" check "${histories[@]}"
}

halt() { # halt MACHINE
  kill "${nodes[$1]}"
  wait "${nodes[$1]}"
}

replace() { # replace BINARY MACHINE: runs the node of that machine with another binary
  halt "$2"
  start "$1" "$2"
  whole
}

timestamp_of_put() { # timestamp_of_put KEY
  settled "$new" put "$1" yes -o json | grep -oE '"timestamp": *"[0-9]+"' | tail -n 1 | tr -dc 0-9
}

watch_counters() { # watch_counters PREFIX CLIENT-BINARY...: keeps adding 1 to counters, which each client watches
  local from client
  from=$(timestamp_of_put "$1-begun")
  watches=()
  for client in "${@:2}"; do
    "$client" watch "$1/" --from "$from" >"$directory/$1-${#watches[@]}" &
    watches+=($!)
  done
  while [ ! -e "$directory/$1-stop" ]; do
    printf 'add %s 1\n' "$1"/{a,b,c,d} | "$new" txn >/dev/null || test $? = 6 # the outcome is unknown
  done &
  adder=$!
}

check_watches() { # check_watches PREFIX: each watch must have every value of each counter, up to a final key
  local end count watch counter
  touch "$directory/$1-stop"
  wait "$adder"
  end=$(timestamp_of_put "$1/end")
  count=$("$new" get "$1/a" --at "$end")
  for watch in "${!watches[@]}"; do
    timeout 60 bash -c 'until grep -q "^$1/end" "$0"; do sleep 0.1; done' "$directory/$1-$watch" "$1"
    kill "${watches[watch]}"
    for counter in "$1"/{a,b,c,d}; do
      awk -v key="$counter" -v end="$1/end" '$1 == end { exit } $1 == key { print $2 }' "$directory/$1-$watch" |
        diff - <(seq -f '"%.0f"' "$count")
    done
  done
  echo "${#watches[@]} watches got all $count changes of each counter"
}

rolling() { # rolling BACKEND
  local machine binary end watches adder
  set_up "$old" "$1"
  for machine in 1 2 3; do start "$old" "$machine"; done
  whole
  for binary in "$new" "$old"; do
    load "$old" "$new"
    VIEWLINE_TEST_CONSISTENT_READS=1 load "$new"
    watch_counters "to-${binary##*/}" "$old" "$new"
    end=$((SECONDS + ${ROLLING_SECONDS:-0} / 2))
    while true; do
      for machine in 1 2 3; do replace "$binary" "$machine"; done
      if [ "$SECONDS" -ge "$end" ]; then break; fi
    done
    check_watches "to-${binary##*/}"
    check_histories
  done
  echo "nodes of $latest were replaced by today's, and back, under load on $1"
}

form() { # form BINARY BACKEND PLACEMENT: starts three joined nodes with TLS
  local machine
  (umask 077 && "$1" nodes token --new >"$directory/token")
  everybody=$(printf '127.0.0.1:%s\n' "${ports[@]:1:3}" | paste -sd,)
  joining=(--join "$everybody" --token-file "$directory/token" --expect 3 --backend "$2" --placement "$3" --shards 2)
  export VIEWLINE_COORDINATORS=$everybody
  for machine in 1 2 3; do start "$1" "$machine"; done
  timeout 60 bash -c 'until [ -e "$0"/node-*/users/admin/tls.crt ]; do sleep 0.1; done' "$directory"
  export VIEWLINE_IDENTITY=$(echo "$directory"/node-*/users/admin)
  whole
}

joined() { # joined BACKEND
  local machine
  form "$old" "$1" hashtag
  settled "$old" upgrade --moves
  for machine in 1 2 3; do "$old" put "{tag}/$machine" value; done

  kill -9 ${nodes[3]} # moves wait for this node
  settled "$old" shard move --slots 100-900 --to 1 --no-wait
  kill -9 ${nodes[1]} ${nodes[2]}
  wait ${nodes[@]} || true
  start "$new" 1
  for machine in 2 3; do start "$old" "$machine"; done
  whole
  load "$old" "$new"
  settled "$new" shard move --slots 100-900 --to 1 # waits

  settled "$new" shard move --slots 100-900 --to 2 --no-wait
  for machine in 2 3; do replace "$new" "$machine"; done
  replace "$old" 1
  settled "$old" shard move --slots 100-900 --to 2
  replace "$new" 1

  joining=("${joining[@]:0:4}")
  start "$old" 4
  timeout 60 bash -c 'until grep -q "Ready at $1;" "$0"; do sleep 0.1; done' "$directory/log" "127.0.0.1:${ports[4]}"
  timeout 120 "$old" plan --wait
  replace "$new" 4
  timeout 120 "$new" plan --wait
  settled "$new" upgrade
  check_histories
  test "$("$old" scan '{tag}/' | grep -c value)" = 3
  echo "joined nodes of $latest were replaced by today's, and back, while slots moved on $1"
}

tables() { # tables BACKEND
  local machine old_program=$old-tables new_program=$new-tables
  form "$new" "$1" hash
  "$old_program" first put
  settled "$new" --key-format text user add reader 'read:("table","items")'
  "$new" cert user reader --authority "$VIEWLINE_IDENTITY/../../join-ca" --out "$directory/reader"
  # The nodes learn of the user with a delay. That user opens the table without recording the names of its fields.
  VIEWLINE_IDENTITY=$directory/reader timeout 60 bash -c 'until "$0" second check; do sleep 0.2; done' "$new_program"
  "$old_program" first write &
  loads+=($!)
  "$new_program" second write &
  loads+=($!)
  for machine in 1 2 3; do replace "$new" "$machine"; done
  stop_loads
  if "$new_program" retagged put; then exit 1; fi
  "$old_program" first check
  "$old_program" version1 put
  put_refused 'has version 1' "$new_program" second
  "$new_program" version1 put
  "$old_program" version1 put
  "$new_program" version2 put
  put_refused 'has version 2' "$old_program" version1
  "$old_program" version2 put
  "$old_program" first check
  "$new_program" second check
  echo "programs of $latest and of today shared a table on $1"
}

settled() { # settled COMMAND...: repeats a change while its outcome is unknown, as it may be when a primary moves
  local status
  for _ in 1 2 3 4 5; do
    status=0
    "$@" || status=$?
    if [ "$status" != 6 ]; then break; fi
  done
  return "$status"
}

put_refused() { # put_refused TEXT PROGRAM ROWS: the program's write to the table must fail with this text
  if "$2" "$3" put 2>"$directory/refused"; then return 1; fi
  cat "$directory/refused"
  grep -q "$1" "$directory/refused"
}

refused() { # refused TEXT COMMAND...: the command must fail before its timeout, with this text and no result
  if timeout 30 "${@:2}" --timeout 1m >"$directory/result" 2>"$directory/refused"; then return 1; fi
  cat "$directory/result" "$directory/refused"
  test ! -s "$directory/result"
  grep -q "$1" "$directory/refused"
}

formats() { # formats MACHINE: prints the format of each replica of a joined node
  (cd "$directory/node-$1" && grep '^format ' -- */data/IDENTITY)
}

migration() { # migration BACKEND
  local machine before status=0 oldest=$work/$older-viewline
  form "$oldest" "$1" hash
  refused '1.4.0 or older' "$new" put key value
  refused '1.4.0 or older' "$new" get key
  halt 1
  before=$(formats 1)
  start "$new" 1
  wait "${nodes[1]}" || status=$?
  test "$status" = 3
  grep 'cannot migrate while an older release runs.*stop all nodes' "$directory/log"
  diff <(formats 1) - <<<"$before"
  start "$oldest" 1
  whole
  settled "$oldest" put key old

  for machine in 1 2 3; do halt "$machine"; done
  for machine in 1 2; do start "$new" "$machine"; done
  listening
  settled "$new" put --timeout 1m key migrated
  start "$oldest" 3
  timeout 60 bash -c 'until grep -q "peer refuses our frames.*this cluster admits no node" "$0"; do sleep 0.1; done' "$directory/log"
  timeout 60 bash -c 'until { "$0" status || true; } | grep "was migrated, and refuses the one at .*1.2.0"; do sleep 0.1; done' "$new"
  halt 1
  start "$oldest" 1
  if wait "${nodes[1]}"; then exit 1; fi
  grep 'IDENTITY.*needs release 1.5.0' "$directory/log"
  if "$oldest" put --timeout 5s other value; then exit 1; fi # node 3 counts towards no majority
  start "$new" 1
  replace "$new" 3
  test "$("$old" get key)" = migrated
  load "$old" "$new"
  replace "$new" 2
  check_histories
  echo "a cluster of $older was refused until it had stopped, and then refused a forgotten node, on $1"
}

backup() { # backup NODE-BINARY CLIENT-BINARY BACKEND
  local destination=$directory/backups machine
  set_up "$1" "$3"
  for machine in 1 2 3; do start "$1" "$machine"; done
  listening
  "$1" put --timeout 30s first 1
  VIEWLINE_IDEMPOTENCY_KEY=first "$1" backup "$destination"
  "$1" put second 0
  "$2" backup --incremental "$destination"
  "$1" put second 2
  "$1" backup --incremental "$destination"
  test "$(grep '"incremental"' "$destination/manifest.json" | grep -oE 'true|false' | xargs)" = "false true true"
  "$1" backup verify "$destination"
  stop
  directory+=/restored
  set_up "$1" "$3" --for-restore
  for machine in 1 2 3; do start "$1" "$machine"; done
  listening
  "$2" restore --timeout 30s "$destination"
  test "$("$1" get first) $("$1" get second)" = "1 2"
  echo "$(basename "$2") restored a backup that both versions wrote into nodes of $(basename "$1") on $3"
}

python_client() {
  cp -R "$work/$latest/." "$directory/source"
  cd "$directory/source/clients/python/tests"
  VIEWLINE_TEST_BINARY=$new PYTHONPATH=../src python3 -B -S -m unittest \
    test_store test_network test_tls test_turns test_copies test_deadlines test_hot_keys
  echo "the Python client of $latest passes its tests with today's gateway"
}

gateways() {
  local first=127.0.0.1:${ports[1]} second=127.0.0.1:${ports[2]} request
  run "$old" 1 start --dir "$directory/node" --listen "127.0.0.1:${ports[0]}" --http "$first"
  run "$new" 2 gateway --coordinators "127.0.0.1:${ports[0]}" --listen "$second"
  local curl=(curl --silent --show-error --noproxy '*')
  for gateway in "$first" "$second"; do
    "${curl[@]}" --fail --retry 60 --retry-delay 1 --retry-all-errors -X PUT -H "Idempotency-Key: $gateway" -d 1 "$gateway/v1/keys/view1"
  done
  commit_status() { # commit_status READ-AT COMMIT-AT REQUEST
    local seen
    seen=$("${curl[@]}" --fail -d "$3" "$1/v1/read" | grep -o '"seen":"[^"]*"' | cut -d: -f2)
    "${curl[@]}" -o /dev/null -w '%{http_code}' -d "{\"seen\": [$seen], \"writes\": [{\"op\": \"delete\", \"key\": \"a\"}]}" "$2/v1/commit"
  }
  for request in '{}' '{"keys": ["view1", "absent"]}' '{"ranges": [{"prefix": "view"}]}' \
    '{"ranges": [{"prefix": "", "keys_only": true, "reverse": true, "limit": 2}]}'; do
    echo "$request"
    commit_status "$first" "$second" "$request" | grep -x 200
    commit_status "$second" "$first" "$request" | grep -x 200
  done
  echo "the gateways of $latest and of today understand each other's reads"
}

whole() { # waits until every replica has caught up
  for _ in $(seq 300); do
    "$new" status >"$directory/status" 2>&1 && grep -q '^Every group can lose' "$directory/status" && return
    sleep 0.1
  done
  cat "$directory/status"
  return 1
}

moved() { # moved BINARY GROUP REPLICA: makes the replica the group's primary
  for _ in $(seq 150); do
    "$1" transfer "$2" "$3" >/dev/null 2>"$directory/transfer" && return
    grep -q 'is the primary' "$directory/transfer" && return
    sleep 0.2
  done
  cat "$directory/transfer"
  return 1
}

scenario() { # scenario NUMBER STEP ARGUMENT...: runs in a subshell. It prints its last line, or all output if it fails.
  directory=$work/scenario-$1 ports=("${free[@]:$1*ports_each:ports_each}") loads=() histories=() joining=() SECONDS=0
  declare -gA nodes=() # process ids by machine: 1 to 3, each with a replica of every group
  output=$directory/output name="${*:2}"
  mkdir "$directory"
  exec 3>&1 >"$output" 2>&1
  trap 'report $?' EXIT
  "${@:2}"
}

report() { # report EXIT-CODE
  stop
  if [ "$1" = 0 ]; then
    echo "$(tail -n 1 "$output") ($SECONDS s)" >&3
  else
    { echo "FAILED: $name" && cat "$output" && tail -n 40 "$directory/log"; } >&3 || true
    touch "$work/failed"
  fi
}

# Go's build cache is keyed by directory, so the source of a release keeps its place between runs.
unpack() { # unpack RELEASE: links $work/RELEASE to its source
  local cached=${XDG_CACHE_HOME:-$HOME/.cache}/viewline/source-$1
  git cat-file -e "$1^{commit}" || { echo "this clone lacks commit $1: fetch the whole history"; exit 1; }
  if [ ! -d "$cached" ]; then
    mkdir -p "${cached%/*}"
    partial=$(mktemp -d "$cached.XXXXXX")
    git archive "$1" | tar x -C "$partial" --exclude='*.tar.gz'
    if [ ! -d "$cached" ]; then mv "$partial" "$cached"; fi # another run may have been faster
  fi
  ln -s "$cached" "$work/$1"
}

build() { # build SOURCE BINARY PACKAGE; without debug information, which takes most of the linker's time
  (cd -P "$1" && go build -ldflags=-w -o "$2" "$3")
}

unpack "$latest"
scenarios=()
for step in "${steps[@]}"; do
  case $step in
  api | programs | names | chart | gateways) scenarios+=("$step") ;;
  python) scenarios+=(python_client) ;;
  backup) scenarios+=("backup $old $new vr" "backup $new $old raft") ;;
  *) scenarios+=("$step "{vr,raft}) ;;
  esac
done

build . "$new" ./cmd/viewline
build . "$new-load" ./internal/testing/releases
build . "$new-tables" ./internal/testing/tableload
build "$work/$latest" "$old" ./cmd/viewline
build "$work/$latest" "$old-load" ./internal/testing/releases
build "$work/$latest" "$old-tables" "$PWD/internal/testing/tableload/main.go" # the same program, with its library
if [[ " ${steps[*]} " = *" migration "* ]]; then
  unpack "$older"
  build "$work/$older" "$work/$older-viewline" ./cmd/viewline
fi

mapfile -t free < <("$new-load" ports $((${#scenarios[@]} * ports_each)))
for number in "${!scenarios[@]}"; do
  while [ "$(jobs -rp | wc -l)" -ge "$jobs" ]; do wait -n || true; done
  scenario "$number" ${scenarios[number]} &
done
wait
test ! -e "$work/failed"
