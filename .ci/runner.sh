# shellcheck shell=bash
# Runs steps in lanes, and prints their times. Source it in the root of the checkout.

# In a git hook, these variables would direct the git commands of a test's own repository to this one.
mapfile -t git_variables < <(git rev-parse --local-env-vars)
unset "${git_variables[@]}"

# A step that exits with this status was skipped.
readonly skipped=77

logs=$PWD/bin/ci
steps=() # in the order of their definitions
declare -A tiers_of lane_of budget_of command_of

# step NAME TIERS LANE BUDGET COMMAND defines a step. BUDGET is its usual CPU time in seconds, which is only printed.
step() {
  steps+=("$1")
  tiers_of[$1]=$2
  lane_of[$1]=$3
  budget_of[$1]=$4
  command_of[$1]=$5
}

has_failed() { grep -q FAILED "$logs/summary"; }

execute() (
  set -e
  eval "$1"
)

# run_step NAME runs a step, and adds it to the summary. Never call it in a condition, where Bash ignores set -e.
run_step() {
  local log=$logs/$1.log TIMEFORMAT='%0R %0U %0S' status result elapsed user system
  echo "== $1: ${command_of[$1]}"
  set +e
  { time execute "${command_of[$1]}" </dev/null >"$log" 2>&1; } 2>"$logs/$1.time"
  status=$?
  set -e
  case $status in
  0) result=passed ;;
  "$skipped") result="SKIPPED; see bin/ci/$1.log" ;;
  *)
    result="FAILED; see bin/ci/$1.log"
    cat "$log"
    ;;
  esac
  read -r elapsed user system < <(tail -n 1 "$logs/$1.time")
  printf '%-16s %5d s %5d s %5d s  %s\n' "$1" "$elapsed" $((user + system)) "${budget_of[$1]}" "$result" |
    tee -a "$logs/summary"
}

# run_lane LANE MODE NAME... runs those of the steps that belong to a lane, one at a time.
run_lane() {
  local name
  # Steps that wait use real time, so they get the processors first.
  if [ "$1" = computes ]; then renice -n 10 -p "$BASHPID" >/dev/null; fi
  for name in "${@:3}"; do
    if [ "$2" = stop ] && has_failed; then return; fi
    if [ "${lane_of[$name]}" = "$1" ]; then run_step "$name"; fi
  done
}

# run_lanes MODE LANES NAME... runs lanes side by side.
run_lanes() {
  local lane job
  lane_jobs=()
  # Job control gives each lane a process group. Without it, their processes would ignore SIGINT, which tests send.
  set -m
  for lane in $2; do
    run_lane "$lane" "$1" "${@:3}" &
    lane_jobs+=($!)
  done
  set +m
  for job in "${lane_jobs[@]}"; do
    wait "$job" || echo "a lane FAILED" >>"$logs/summary"
  done
}

interrupt() {
  local job
  for job in "${lane_jobs[@]}"; do kill -- "-$job" 2>/dev/null || true; done
  echo interrupted >>"$logs/summary"
  exit 130
}

print_summary() {
  printf '\n== summary after %d s\n%-16s %7s %7s %7s\n' "$SECONDS" step elapsed CPU budget
  cat "$logs/summary"
}

# run_steps MODE NAME... runs the lane first, and then the others side by side. It fails if any step has failed. In the
# mode stop, no step begins after a failure; in the mode continue, all run.
run_steps() {
  mkdir -p "$logs"
  : >"$logs/summary"
  trap print_summary EXIT
  trap interrupt INT TERM HUP
  run_lanes "$1" first "${@:2}"
  if has_failed; then exit 1; fi
  run_lanes "$1" 'computes waits' "${@:2}"
  if has_failed; then exit 1; fi
}

# run_tier MODE TIER runs the steps of a tier.
run_tier() {
  local name selected=()
  for name in "${steps[@]}"; do
    case ${tiers_of[$name]} in both | "$2") selected+=("$name") ;; esac
  done
  run_steps "$1" "${selected[@]}"
}
