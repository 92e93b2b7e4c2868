#!/usr/bin/env bash
# usage: promises.sh [latest | earlier | RELEASE...] [STEP...]
#
# Checks that this tree is compatible with the released versions: by default every step, for every archive in cluster/testdata/releases.
#   api      The exported API has no incompatible change, except new methods of generated interfaces, the value of FormatNewest, and the names
#            of rules that tests disable. This covers every package outside internal; for 80e8a3a and 0d62cec, the packages that they declared public.
#   programs The frozen examples of the latest release, in examples/testdata/released, build and pass their tests.
#   names    The latest release's commands, flags, exit codes, JSON fields, HTTP routes, metrics, Protobuf field numbers
#            and Python signatures still exist.
#   chart    Each value of the latest release's Helm chart has the same effect on the manifests. It needs helm, or
#            micromamba to install it. The backup Job that the Go tests run is the one that the chart renders.
#   wire     Clients of the release and of this tree work with a cluster that has nodes of both, whichever is primary.
#            Bounded adds sell exactly their stock while the primaries change.
#   rolling  A rolling upgrade and a rollback, under load from clients of both. No transaction fails or is lost, the history is strictly
#            serializable, and the replicas' states are equal. From 38d56346 on, a third client has consistent reads.
#            From ea3f11d2 on, a watch of each version gets every change exactly once, in order.
#            ROLLING_SECONDS repeats the restarts for that long.
#   upgrade  The same, with `viewline upgrade` after all nodes were replaced. The release then refuses each directory whose format changed.
#            Up to 38d56346, a large transaction is refused until then, whichever release is primary. Afterwards the release's
#            clients can read it.
#   moves    Clients of the release work as before until `viewline upgrade --moves`, which their scans block without --force. Afterwards, while
#            slots move, their transactions are correct, and their scans, watches and backups fail with an error that says to upgrade them.
#   joined   Nodes of `start --join` with a token and hash tags are killed with a move unfinished, and then upgraded and rolled back under
#            load while slots move. A node of the release joins a cluster of this tree.
#   backup   Both versions add to one backup destination, and each restores it into nodes of the other.
#   python   The release's Python client passes its own tests against the gateway and the nodes of this tree.
#   gateways A gateway of this tree accepts the `seen` strings of the latest release's, which responds to today's with 200 or 409.
#   tables   Programs built with the release and with this tree write one table with different structs, while nodes restart. Its indexes stay
#            correct. Each respects a version that the other has given the table; 1.0.0, which has no versions, is refused.
# Without a RELEASE, checks that mostly repeat others are left out: api runs only for the latest release, which is compatible with the earlier
# ones, and wire and upgrade each run on one backend, which alternates between releases. The Python client's failover
# test is left out too, and tables runs on one backend.
# `latest` and `earlier` divide that selection into the latest release and all others.
# Scenarios mostly wait, so JOBS of them run at a time (default: the number of cores plus one).
# The Go tests whose names begin with TestReleased check the data that a release wrote.
set -euo pipefail
cd "$(dirname "$0")/.."
export GOFLAGS=${GOFLAGS:--buildvcs=false}
module=github.com/viewline/viewline
apidiff=$PWD/bin/apidiff
jobs=${JOBS:-$(($(getconf _NPROCESSORS_ONLN) + 1))}
ports_each=9 # the most that a scenario needs

latest=c57c087b
earlier=$(basename -s .tar.gz cluster/testdata/releases/*.tar.gz | grep -vx "$latest" | xargs)
known="$earlier $latest"
all_steps="api programs joined wire rolling upgrade moves backup python gateways tables names chart"
releases=() steps=() thorough=true
for argument in "$@"; do
  if [[ " $all_steps " = *" $argument "* ]]; then
    steps+=("$argument")
  elif [[ ($argument = latest || $argument = earlier) && ${#releases[@]} = 0 ]]; then
    thorough=false
    read -ra releases <<<"${!argument}"
  elif $thorough && [[ " $known " = *" $argument "* ]]; then
    releases+=("$argument")
  else
    echo "usage: $0 [latest | earlier | RELEASE...] [STEP...]; releases: $known; steps: $all_steps" >&2
    exit 64
  fi
done
if [ ${#releases[@]} = 0 ]; then thorough=false; read -ra releases <<<"$known"; fi
if [ ${#steps[@]} = 0 ]; then read -ra steps <<<"$all_steps"; fi

is_at_least() { git merge-base --is-ancestor "$1" "$2"; } # is_at_least FIRST-RELEASE RELEASE

stop() { # stops the background jobs of this shell
  local all
  all=$(jobs -p)
  if [ -n "$all" ]; then kill $all 2>/dev/null || true; fi
  wait
}
work=$(mktemp -d)
trap 'stop; rm -rf "$work" "${partial:-}"' EXIT

# Package cluster has aliases for types of these packages. apidiff treats an aliased type as opaque, so they are compared separately.
aliased_packages=(internal/node/server internal/node/config internal/node/provision internal/admin/operator)

export_api() { # export_api SOURCE PREFIX: writes PREFIX.module, and PREFIX.NAME for each of aliased_packages
  local package from
  (
    cd -P "$1" && "$apidiff" -m -w "$2.module" "$module" || exit
    for package in "${aliased_packages[@]}"; do
      from=$package # where SOURCE has the types of that package
      if [ ! -d "$from" ]; then from=$(dirname "$from"); fi
      if [ -d internal/survey ]; then from=$(if [ "$package" = internal/admin/operator ]; then echo internal/survey; else echo cluster; fi); fi
      "$apidiff" -allow-internal -w "$2.${package##*/}" "$module/$from" || exit
    done
  ) 2>"$work/errors" || { cat "$work/errors"; exit 1; }
}

exposed_types() { # exposed_types NAME: prints a pattern for the types of that package which programs reach through package cluster
  {
    sed -nE "s/^(type |\t)[A-Za-z]+ += $1\.([A-Za-z]+)$/\2/p" cluster/*.go
    case $1 in config) echo TLS ;; provision) printf "%s\n" Identities Initialised Joined Forcing ;; esac # field types, and former names
  } | paste -sd'|'
}

renamed_types() { # prints a sed script that replaces the deprecated name of each renamed type with its current name
  find . -name deprecated.go -exec sed -nE 's#^type ([A-Za-z]+) = ([A-Za-z]+)$#/: changed from /s/\\b\1\\b/\2/g#p' {} +
}

api() { # api RELEASE
  local old=$work/$1-api new=$work/today-api public='[a-z0-9/]+' name
  local exempt='^- \./proto/[^:]*(Client|Server)\.[A-Za-z]+: added$|\.Rule[A-Z][A-Za-z]*: |\.FormatNewest: value changed'
  if [[ $1 = 80e8a3a || $1 = 0d62cec ]]; then public='clerk|check|cluster|cluster/clustertest|txn|replication(/[a-z/]+)?|proto/[a-z0-9/]+'; fi
  if [[ $1 = 0d62cec ]]; then exempt+='|^- \./check\.Read\.Bytes: '; fi # as a slice, it broke programs for 80e8a3a
  test -x "$apidiff" || GOBIN=$PWD/bin go install golang.org/x/exp/cmd/apidiff@v0.0.0-20261211212107-2c960c75c82f
  if [ ! -e "$new.module" ]; then export_api . "$new"; fi
  export_api "$work/$1" "$old"
  {
    "$apidiff" -m -incompatible "$old.module" "$new.module" | grep -E "^- (\./|package $module/)($public)[.:]" | grep -vE "$exempt"
    for name in "${aliased_packages[@]##*/}"; do
      "$apidiff" -allow-internal -incompatible "$old.$name" "$new.$name" | grep -E "^- (\(\*)?($(exposed_types "$name"))\b" || true
    done
  } 2>"$work/errors" | sed -E "s#$module/internal/server(/[a-z]+)?\.##g; s#internal/survey\.#internal/admin/operator.#g" |
    sed -E "$(renamed_types)" | grep -vE ': changed from (.*) to \1$' >"$work/changes" || true # apidiff takes a moved or renamed type for another
  if grep -v '^Ignoring internal package' "$work/errors" || grep . "$work/changes"; then
    echo "incompatible with $1: programs written for it no longer build"
    exit 1
  fi
  echo "the API is compatible with $1"
}

programs() { # programs RELEASE
  (cd "$directory" && go work init "$OLDPWD" "$OLDPWD/examples/testdata/released")
  GOWORK=$directory/go.work go test -C examples/testdata/released -tags e2e ./...
  echo "the examples of $1 pass their tests"
}

names() { # names RELEASE
  python3 -B scripts/interfaces.py programs "$work/$1" . "$work/$1-viewline" "$work/today"
  echo "the commands, JSON, routes, metrics, messages and Python API are compatible with $1"
}

chart() { # chart RELEASE
  local version=4.2.0
  local tools=${XDG_CACHE_HOME:-$HOME/.cache}/viewline/helm-$version
  PATH=$PATH:$tools/bin
  if ! command -v helm; then
    command -v micromamba || { echo "install helm or micromamba" && exit 1; }
    micromamba create --yes --prefix "$tools" --override-channels --channel conda-forge "kubernetes-helm==$version"
  fi
  python3 -B scripts/interfaces.py chart "$work/$1" .
  echo "the values of the chart of $1 keep their effect"
  local job=cmd/viewline/testdata/backup-job
  local render=(helm template db contrib/helm/viewline -f "$job/values.yaml" --show-only templates/backup.yaml)
  if ! "${render[@]}" | diff -wB "$job/current.yaml" -; then
    echo "the tests run an outdated Job; update it with: ${render[*]} >$job/current.yaml"
    exit 1
  fi
}

set_up() { # set_up RELEASE BINARY BACKEND [LOG [FLAG...]]: initializes a cluster in $directory; $everybody has its nodes' addresses
  local log=wal edits= fixed next=0 file=$directory/cluster.toml
  case $3-$1 in # the log of that release's new clusters
  *-80e8a3a | raft-0d62cec | raft-9fa2822 | raft-aac153e8) log=bbolt ;;
  esac
  mkdir -p "$directory"
  for fixed in $(grep -oE '127\.0\.0\.1:[0-9]+' "$work/$1/examples/cluster.toml" | sort -u); do
    edits+="s/\"$fixed\"/\"127.0.0.1:${ports[next++]}\"/;"
  done
  sed -E "$edits s/^(# )?log = .*/log = \"${4:-$log}\"/" "$work/$1/examples/cluster.toml" >"$file"
  "$2" init --backend "$3" "${@:5}" "$file" >/dev/null
  everybody=$(addresses <"$file")
  VIEWLINE_COORDINATORS=$(grep -A2 '^\[\[coordinator' "$file" | addresses)
  export VIEWLINE_COORDINATORS
}

addresses() { grep '^address' | cut -d'"' -f2 | sort -u | paste -sd,; }

start() { # start BINARY MACHINE: runs the nodes of that machine
  local files=("$directory"/viewline-data/*-"$2"/node.toml) file
  nodes[$2]=
  if [ ${#joining[@]} != 0 ]; then
    run "$1" "$2" start --dir "$directory/node-$2" --listen "127.0.0.1:${ports[$2]}" "${joining[@]}"
  elif [[ $everybody != "$VIEWLINE_COORDINATORS" ]]; then # each replica has an address of its own
    for file in "${files[@]}"; do run "$1" "$2" "$(command_of "$file")" --config "$file"; done
  else
    run "$1" "$2" node "${files[@]/#/--config=}"
  fi
}

run() { # run BINARY MACHINE ARGUMENT...
  "$1" "${@:3}" >>"$directory/log" 2>&1 &
  nodes[$2]+=" $!"
}

command_of() { # command_of FILE: what runs the replica of this file alone
  if [[ $1 = */coordinator-* ]]; then echo coordinator; else echo shardserver; fi
}

wire() { # wire RELEASE OLD-BINARY NEW-BINARY BACKEND
  local client group replica
  set_up "$1" "$2" "$4"
  start "$2" 1
  start "$3" 2
  start "$2" 3
  "$2" put --timeout 30s first value
  "$3" put --timeout 30s second value
  for replica in 2 3; do
    for group in 0 1 2; do moved "$3" "$group" "$replica"; done | sale "$1" "$2" "$replica"
    for client in "$2" "$3"; do
      test "$("$client" get first)" = value
      printf 'get first\nput "by %s" 1\nput second value\n' "$replica" | "$client" txn >/dev/null
      "$client" load internal >/dev/null
      "$client" verify internal >/dev/null
      "$client" bench --coordinators "$VIEWLINE_COORDINATORS" --duration 1s --keys 500 --callers 8 | grep SERIALIZABLE
    done
  done
  echo "nodes and clients of $1 and of today work together on $4"
}

sale() { # sale RELEASE OLD-BINARY NEXT-PRIMARY: sells a stock with bounded adds; the last items when the input ends
  case $1-$3 in
  80e8a3a-* | 0d62cec-* | 9fa2822-* | aac153e8-*) cat ;;
  3b84b0c5-* | *-3) "$work/today-load" buy ;; # 3b84b0c5 is the last release whose nodes refuse bounded adds
  *) "$2-load" buy ;; # replica 2 is today's
  esac
}

load() { # load CLIENT-BINARY...: begins a load by a client of each, and adds to $histories
  local client
  for client in "$@"; do
    histories+=("$directory/history-${#histories[@]}")
    "$client-load" load "$(basename "$client") ${#histories[@]}" "${histories[-1]}" &
    loads+=($!)
  done
}

check_histories() { # stops the loads and checks all histories
  local client
  for client in "${loads[@]}"; do kill "$client"; wait "$client"; done
  loads=()
  "$work/today-load" check "$everybody" "${histories[@]}"
}

replace() { # replace BINARY MACHINE: runs the nodes of that machine with another binary
  local node
  kill ${nodes[$2]}
  for node in ${nodes[$2]}; do wait "$node"; done
  start "$1" "$2"
  whole
}

timestamp_of_put() { # timestamp_of_put KEY
  settled "$work/today" put "$1" yes -o json | grep -oE '"timestamp": *"[0-9]+"' | tail -n 1 | tr -dc 0-9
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
    printf 'add %s 1\n' "$1"/{a,b,c,d} | "$work/today" txn >/dev/null || test $? = 6 # the outcome is unknown
  done &
  adder=$!
}

check_watches() { # check_watches PREFIX: each watch must have every value of each counter, up to a final key
  local end count watch counter
  touch "$directory/$1-stop"
  wait "$adder"
  end=$(timestamp_of_put "$1/end")
  count=$("$work/today" get "$1/a" --at "$end")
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

rolling() { # rolling RELEASE OLD-BINARY NEW-BINARY BACKEND [LOG]
  local machine binary end watches adder
  set_up "$1" "$2" "${@:4}"
  for machine in 1 2 3; do start "$2" "$machine"; done
  whole
  for binary in "$3" "$2"; do
    load "$2" "$3"
    if is_at_least 38d56346 "$1"; then VIEWLINE_TEST_CONSISTENT_READS=1 load "$3"; fi
    if is_at_least ea3f11d2 "$1"; then watch_counters "to-${binary##*/}" "$2" "$3"; fi
    end=$((SECONDS + ${ROLLING_SECONDS:-0} / 2))
    while true; do
      for machine in 1 2 3; do replace "$binary" "$machine"; done
      if [ "$SECONDS" -ge "$end" ]; then break; fi
    done
    if is_at_least ea3f11d2 "$1"; then check_watches "to-${binary##*/}"; fi
    check_histories
  done
  echo "nodes of $1 were replaced by today's, and back, under load on ${*:4}"
}

upgrade() { # upgrade RELEASE OLD-BINARY NEW-BINARY BACKEND
  local machine replica before newest
  set_up "$1" "$2" "$4"
  before=$(formats "$directory")
  mkdir "$directory/fresh"
  cp "$directory/cluster.toml" "$directory/fresh"
  "$3" init --backend "$4" "$directory/fresh/cluster.toml" >/dev/null
  newest=$(formats "$directory/fresh")
  for machine in 1 2 3; do start "$2" "$machine"; done
  whole
  load "$2" "$3"
  old_limits "$1"
  replace "$3" 1
  if [ "$before" != "$newest" ]; then
    if "$3" upgrade 2>"$directory/upgrade"; then exit 1; fi
    grep 'replica 2 of .* runs an older program' "$directory/upgrade"
    diff <(formats "$directory") - <<<"$before"
  fi
  for machine in 2 3; do replace "$3" "$machine"; done
  old_limits "$1"
  settled "$3" upgrade
  "$3" upgrade | grep 'nothing to do'
  for machine in 1 2 3; do replace "$3" "$machine"; done
  check_histories
  new_limits "$1" "$2"
  stop
  diff <(formats "$directory") - <<<"$newest"
  for replica in $(comm -13 <(echo "$before") <(echo "$newest") | cut -d/ -f1); do
    replica=$directory/viewline-data/$replica/node.toml
    if timeout 30 "$2" "$(command_of "$replica")" --config "$replica" >"$directory/refused" 2>&1; then exit 1; fi
    grep -E 'format [0-9]+, (only 1 is known|the newest that this program knows)' "$directory/refused"
  done
  echo "a cluster of $1 was upgraded to the newest formats under load on $4"
}

old_limits() { # old_limits RELEASE
  if is_at_least ea3f11d2 "$1"; then return; fi # its clusters have the new limits from the start
  if "$work/today-load" large 2>"$directory/refused"; then return 1; fi
  cat "$directory/refused"
  grep -q 'the limit is 10000.*viewline upgrade' "$directory/refused"
}

new_limits() { # new_limits RELEASE OLD-BINARY
  local at
  at=$("$work/today-load" large)
  "$2" get large/23999
  if ! is_at_least 38d56346 "$1"; then return; fi
  test "$("$2" scan large/ | grep -c large/)" = 24000
  "$2" watch --from $((at - 1)) large/ >"$directory/changes" &
  timeout 60 bash -c 'until [ "$(grep -c large/ "$0")" = 24000 ]; do sleep 0.1; done' "$directory/changes"
  kill $!
  "$2" backup "$directory/backups"
}

moves() { # moves RELEASE OLD-BINARY NEW-BINARY BACKEND
  local machine key shard sum=0 scans=true
  if [ "$1" = 80e8a3a ]; then scans=false; fi # it has no atomic operations either
  set_up "$1" "$2" "$4"
  for machine in 1 2 3; do start "$3" "$machine"; done
  whole
  settled "$3" upgrade
  load "$2" "$3"
  for key in 1 2 3 4 5 6 7 8; do "$2" put "old/$key" value; done
  if $scans; then
    test "$("$2" scan old/ | grep -c old/)" = 8
    refused 'an older client scanned' "$3" upgrade --moves
    settled "$3" upgrade --moves --force
  else
    settled "$3" upgrade --moves
  fi
  for shard in 1 2 1 2; do
    settled "$3" shard move --slots 100-900 --to "$shard" --no-wait
    "$2" put old/1 "$shard"
    if $scans; then
      "$2" add old/sum 1
      test "$("$2" get old/sum)" = $((++sum))
      refused 'upgrade the client' "$2" scan old/
      refused 'upgrade the client' "$2" watch old/
    fi
    if [ -d "$work/$1/internal/backup" ]; then
      refused 'upgrade the client' "$2" backup "$directory/backups"
      if "$3" backup list "$directory/backups"; then exit 1; fi
    fi
    settled "$3" shard move --slots 100-900 --to "$shard" # waits
    test "$("$2" get old/1) $("$2" get old/8)" = "$shard value"
  done
  check_histories
  echo "clients of $1 got correct results or a clear error while slots moved on $4"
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

joined() { # joined RELEASE OLD-BINARY NEW-BINARY BACKEND
  local machine
  form "$2" "$4" hashtag
  settled "$2" upgrade --moves
  for machine in 1 2 3; do "$2" put "{tag}/$machine" value; done

  kill -9 ${nodes[3]} # moves wait for this node
  settled "$2" shard move --slots 100-900 --to 1 --no-wait
  kill -9 ${nodes[1]} ${nodes[2]}
  wait ${nodes[@]} || true
  start "$3" 1
  for machine in 2 3; do start "$2" "$machine"; done
  whole
  load "$2" "$3"
  settled "$3" shard move --slots 100-900 --to 1 # waits

  settled "$3" shard move --slots 100-900 --to 2 --no-wait
  for machine in 2 3; do replace "$3" "$machine"; done
  replace "$2" 1
  settled "$2" shard move --slots 100-900 --to 2
  replace "$3" 1

  joining=("${joining[@]:0:4}")
  start "$2" 4
  everybody+=,127.0.0.1:${ports[4]}
  timeout 60 bash -c 'until grep -q "Ready at $1;" "$0"; do sleep 0.1; done' "$directory/log" "127.0.0.1:${ports[4]}"
  timeout 120 "$2" plan --wait
  replace "$3" 4
  timeout 120 "$3" plan --wait
  settled "$3" upgrade
  check_histories
  test "$("$2" scan '{tag}/' | grep -c value)" = 3
  echo "joined nodes of $1 were replaced by today's, and back, while slots moved on $4"
}

tables() { # tables RELEASE OLD-BINARY NEW-BINARY BACKEND
  local machine writer old=$2-tables new=$3-tables
  form "$3" "$4" hash
  "$old" first put
  settled "$3" --key-format text user add reader 'read:("table","items")'
  "$3" cert user reader --authority "$VIEWLINE_IDENTITY/../../join-ca" --out "$directory/reader"
  # The nodes learn of the user with a delay. That user opens the table without recording the names of its fields.
  VIEWLINE_IDENTITY=$directory/reader timeout 60 bash -c 'until "$0" second check; do sleep 0.2; done' "$new"
  "$old" first write &
  loads+=($!)
  "$new" second write &
  loads+=($!)
  for machine in 1 2 3; do replace "$3" "$machine"; done
  for writer in "${loads[@]}"; do kill "$writer"; wait "$writer"; done
  if "$new" retagged put; then exit 1; fi
  "$old" first check
  if [ "$1" = 3b84b0c5 ]; then
    "$new" version1 put
    put_refused 'has format 2' "$old" first
  else
    "$old" version1 put
    put_refused 'has version 1' "$new" second
    "$new" version1 put
    "$old" version1 put
    "$new" version2 put
    put_refused 'has version 2' "$old" version1
    "$old" version2 put
    "$old" first check
  fi
  "$new" second check
  echo "programs of $1 and of today shared a table on $4"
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

formats() { # formats DIRECTORY: prints the format of each replica's data directory
  (cd "$1/viewline-data" && grep '^format ' -- */data/IDENTITY | sort)
}

backup() { # backup RELEASE NODE-BINARY CLIENT-BINARY
  local destination=$directory/backups machine
  set_up "$1" "$work/$1-viewline" vr
  for machine in 1 2 3; do start "$2" "$machine"; done
  "$2" put --timeout 30s first 1
  VIEWLINE_IDEMPOTENCY_KEY=first "$2" backup "$destination" # releases before 1.3.0 ignore the key
  "$2" put second 2
  "$3" backup --incremental "$destination"
  if [ "$2" = "$work/today" ]; then
    case $1 in
    9fa2822 | aac153e8 | 3b84b0c5) ;;
    c8f2caf8 | 38d56346 | ea3f11d2) mixed_chain "$3" "$destination" false ;; # its backups are suspect
    *) mixed_chain "$3" "$destination" true ;;
    esac
  fi
  if [ "$2" = "$work/today" ] && ! is_at_least c57c087b "$1"; then
    refused 'backup: suspect' "$2" backup verify "$destination"
  else
    "$2" backup verify "$destination"
  fi
  stop
  directory+=/restored
  set_up "$1" "$2" vr wal --for-restore
  for machine in 1 2 3; do start "$2" "$machine"; done
  whole # the restore of 9fa2822 fails instead of waiting for a replica that is still opening
  "$3" restore --timeout 30s "$destination"
  test "$("$2" get first) $("$2" get second)" = "1 2"
  echo "$(basename "$3") restored a backup that both versions wrote into nodes of $(basename "$2")"
}

# Upgrades the cluster, and adds a chain with an increment by each version. CONTINUES says whether this tree can add an
# increment to the release's backup; otherwise it must make a full one.
mixed_chain() { # mixed_chain OLD-BINARY DESTINATION CONTINUES
  settled "$work/today" upgrade
  "$1" put first 0
  "$1" put second 0
  "$work/today" backup --incremental "$2"
  "$1" put first 1
  "$work/today" backup --incremental "$2"
  "$1" put second 2
  "$1" backup --incremental "$2"
  test "$(grep '"incremental"' "$2/manifest.json" | grep -oE 'true|false' | tail -n 3 | xargs)" = "$3 true true"
}

python_client() { # python_client RELEASE
  local modules=(test_store test_network test_tls)
  if $thorough; then modules+=(test_failover); fi
  # The release's tests expect its limit of keys to be the exact one, so a copy of them gets today's.
  cp -R "$work/$1/." "$work/$1-python"
  cd "$work/$1-python/clients/python/tests"
  sed -i.released 's/(9999, lambda/(49_999, lambda/' test_store.py
  # Since 1.5.0, a function conflicts with a rewrite of an equal value, so this test's writer may run only once.
  sed -i.released 's/^\(            \)\(self.db.put(self.key + b"new", "1")\)$/\1if not runs: \2/' test_store.py
  if [ -e test_turns.py ]; then modules+=(test_turns); fi
  if [ -e test_copies.py ]; then modules+=(test_copies test_deadlines test_hot_keys); fi
  VIEWLINE_TEST_BINARY=$work/today PYTHONPATH=../src python3 -B -S -m unittest "${modules[@]}"
  echo "the Python client of $1 passes its tests with today's gateway"
}

gateways() { # gateways RELEASE
  local old=127.0.0.1:${ports[1]} new=127.0.0.1:${ports[2]} request
  run "$work/$1-viewline" 1 start --dir "$directory/node" --listen "127.0.0.1:${ports[0]}" --http "$old"
  run "$work/today" 2 gateway --coordinators "127.0.0.1:${ports[0]}" --listen "$new"
  local curl=(curl --silent --show-error --noproxy '*')
  for gateway in "$old" "$new"; do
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
    commit_status "$old" "$new" "$request" | grep -x 200
    commit_status "$new" "$old" "$request" | grep -xE '200|409'
  done
  echo "the gateways of $1 and of today understand each other's reads"
}

whole() { # waits until every replica has caught up
  for _ in $(seq 300); do
    "$work/today" status >"$directory/status" 2>&1 && grep -q '^Every group can lose' "$directory/status" && return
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
unpack() { # unpack RELEASE: links $work/RELEASE to its source, with today's load generator
  local load=internal/testing/releases cached
  cached=${XDG_CACHE_HOME:-$HOME/.cache}/viewline/$1-$(cat "$load"/*.go | git hash-object --stdin)
  if [ ! -d "$cached" ]; then
    mkdir -p "${cached%/*}"
    partial=$(mktemp -d "$cached.XXXXXX")
    git archive "$1" | tar x -C "$partial" --exclude="$load" --exclude='*.tar.gz'
    tar c "$load" | tar x -C "$partial"
    if [ ! -d "$cached" ]; then mv "$partial" "$cached"; fi # another run may have been faster
  fi
  ln -s "$cached" "$work/$1"
}

scenarios=() backends=(raft vr)
for release in $known; do
  backends=("${backends[1]}" "${backends[0]}") # a release gets the same backends in every selection
  if [[ " ${releases[*]} " != *" $release "* ]]; then continue; fi
  git cat-file -e "$release^{commit}" || { echo "this clone lacks commit $release: fetch the whole history"; exit 1; }
  unpack "$release"
  old=$work/$release-viewline
  joins=$(if [ -d "$work/$release/manage" ]; then echo true; else echo false; fi) # it has joined nodes and moves
  for step in "${steps[@]}"; do
    case $step in
    api)
      if ! $thorough && [ "$release" != "$latest" ]; then continue; fi
      api "$release" & # on the left of ||, it would ignore set -e
      wait $! || { echo "FAILED: api $release" && touch "$work/failed"; }
      ;;
    programs | names | chart | gateways)
      if [ "$release" = "$latest" ]; then scenarios+=("$step $release"); fi
      ;;
    moves) # clients do not depend on the backend, so each release gets one
      if ! $joins; then scenarios+=("moves $release $old $work/today ${backends[0]}"); fi
      ;;
    joined)
      if $joins; then scenarios=("joined $release $old $work/today "{vr,raft} "${scenarios[@]}"); fi # the longest go first
      ;;
    backup)
      if [ -d "$work/$release/internal/backup" ]; then scenarios+=("backup $release $old $work/today" "backup $release $work/today $old"); fi
      ;;
    tables)
      if [ -d "$work/$release/table" ]; then
        scenarios+=("tables $release $old $work/today raft")
        if $thorough; then scenarios+=("tables $release $old $work/today vr"); fi
      fi
      ;;
    python)
      if [ -d "$work/$release/clients/python" ]; then scenarios+=("python_client $release"); fi
      ;;
    *)
      for backend in vr raft; do
        if ! $thorough && [[ "$step $backend" = "wire ${backends[0]}" || "$step $backend" = "upgrade ${backends[1]}" ]]; then continue; fi
        scenarios+=("$step $release $old $work/today $backend")
      done
      if [[ $step = rolling && $release = 80e8a3a ]]; then scenarios+=("rolling $release $old $work/today vr wal"); fi
      ;;
    esac
  done
done
if [ ${#scenarios[@]} = 0 ]; then
  test ! -e "$work/failed"
  exit
fi

build() { # build SOURCE BINARY; without debug information, which takes most of the linker's time
  (cd -P "$1" && go build -ldflags=-w -o "$2" ./cmd/viewline && go build -ldflags=-w -o "$2-load" ./internal/testing/releases)
  if [ -d "$1/table" ]; then (cd -P "$1" && go build -ldflags=-w -o "$2-tables" "$table_load"); fi
}
table_load=$PWD/internal/testing/tableload/main.go
build . "$work/today"
for release in "${releases[@]}"; do build "$work/$release" "$work/$release-viewline"; done

mapfile -t free < <("$work/today-load" ports $((${#scenarios[@]} * ports_each)))
for number in "${!scenarios[@]}"; do
  while [ "$(jobs -rp | wc -l)" -ge "$jobs" ]; do wait -n || true; done
  scenario "$number" ${scenarios[number]} &
done
wait
test ! -e "$work/failed"
