# shellcheck shell=bash
# Runs steps, records those that pass, and prints their times. Source it in the root of a git checkout, and define
# describe_machine, which prints everything besides files that can change a step's result.

# In a git hook, these variables would direct the git commands of a test's own repository to this one.
mapfile -t git_variables < <(git rev-parse --local-env-vars)
unset "${git_variables[@]}"

# A step that exits with this status was skipped.
readonly skipped=77

records=$PWD/bin/ci
declare -A inputs_of command_of
steps=() # in the order of their definitions
summary=()

# step NAME INPUTS COMMAND defines a step. INPUTS are git pathspecs, separated by spaces.
step() {
  steps+=("$1")
  inputs_of[$1]=$2
  command_of[$1]=$3
}

# fingerprint NAME prints a hash of a step's command, the machine, and the names, modes and contents of its inputs.
# Uncommitted changes and new files count; ignored files do not.
fingerprint() (
  set -euo pipefail
  read -ra pathspecs <<<"${inputs_of[$1]}"
  index=$records/index.$BASHPID
  trap 'rm -f "$index"' EXIT
  git ls-files -z --cached --others --exclude-standard -- "${pathspecs[@]}" |
    GIT_INDEX_FILE=$index git -c core.autocrlf=false -c core.filemode=true \
      update-index -z --add --remove --info-only --stdin
  {
    echo "${command_of[$1]}"
    describe_machine
    GIT_INDEX_FILE=$index git ls-files --stage
  } | git hash-object --stdin
)

# summarize NAME SECONDS RESULT adds a line to the summary.
summarize() { summary+=("$(printf '%-20s %5d s  %s' "$@")"); }

# run_step NAME FINGERPRINT runs a step once, and sets status. Never call it in a condition, where Bash ignores set -e.
run_step() {
  local began=$SECONDS
  rm -f "$records/$1.passed"
  printf '\n== %s: %s\n' "$1" "${command_of[$1]}"
  set +e
  (
    set -e
    eval "${command_of[$1]}"
  ) </dev/null 2>&1 | tee "$records/$1.log"
  status=${PIPESTATUS[0]}
  set -e
  local seconds=$((SECONDS - began))
  if [ "$status" = "$skipped" ]; then
    status=0
    summarize "$1" "$seconds" "SKIPPED; see bin/ci/$1.log"
  elif [ "$status" != 0 ]; then
    rm -f "$records/$1.passed" # of a concurrent run
    summarize "$1" "$seconds" "FAILED; see bin/ci/$1.log"
  elif [ "$(fingerprint "$1")" != "$2" ]; then
    summarize "$1" "$seconds" "passed, but its inputs changed meanwhile"
  else
    echo "$2 $seconds" >"$records/$1.passed"
    summarize "$1" "$seconds" passed
  fi
  echo "== ${summary[-1]}"
}

# run_steps MODE NAME... runs steps one at a time, and exits with 1 if any has failed. The modes are:
#   stop      ends at the first failure
#   continue  runs every step
#   resume    runs every step, except those that have passed with the same fingerprint
run_steps() {
  local mode=$1 name current record status failed=0
  shift
  for name in "$@"; do
    if [[ -z $name || -z ${command_of[$name]:-} ]]; then
      echo "unknown step '$name'; the steps are: ${steps[*]}" >&2
      exit 2
    fi
  done
  if ! git ls-files --error-unmatch .ci >/dev/null; then
    echo "git does not track this directory: run CI in a clone" >&2
    exit 2
  fi
  mkdir -p "$records"
  trap 'printf "%s\n" "" "== summary after $SECONDS s" "${summary[@]}"' EXIT
  # An interrupted step has not passed, even if its command handles the signal and exits with 0.
  trap 'summary+=("$name was interrupted"); exit 130' INT
  for name in "$@"; do
    current=$(fingerprint "$name")
    record=$(cat "$records/$name.passed" 2>/dev/null || true)
    if [[ $mode = resume && $record = "$current "* ]]; then
      summarize "$name" "${record#* }" "passed earlier"
      continue
    fi
    run_step "$name" "$current"
    if [ "$status" != 0 ]; then
      failed=1
      if [ "$mode" = stop ]; then break; fi
    fi
  done
  exit "$failed"
}
