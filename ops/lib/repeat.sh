# Repeats tests under CPU load, for `ops/test --repeat`. Sourced after common.sh.
# shellcheck shell=bash disable=SC2154

load_jobs=()

# Starts one busy loop for each core. A loop also ends when this script is killed and cannot stop it.
start_load() {
  local core
  for ((core = 0; core < $(nproc); core++)); do
    while kill -0 $$ 2>/dev/null; do :; done &
    load_jobs+=($!)
  done
}

stop_load() {
  [ ${#load_jobs[@]} -eq 0 ] || kill "${load_jobs[@]}" 2>/dev/null || true
  load_jobs=()
}

# repeat ROUNDS COMMAND: runs COMMAND, which consists of steps, in every round. It prints one line for each round and
# keeps the output of those that fail. Each round uses another placement seed, unless GABION_TEST_SEED names one.
repeat() {
  local rounds=$1 command=$2 round began seed dir before
  dir=$(mktemp -d "${TMPDIR:-/tmp}/gabion-repeat-XXXXXX")
  start_load
  for ((round = 1; round <= rounds; round++)); do
    began=$SECONDS before=$(failed_steps) seed=${GABION_TEST_SEED:-$round}
    GABION_TEST_SEED=$seed "$command" >"$dir/$round.log" 2>&1
    if [ "$(failed_steps)" -eq "$before" ]; then
      say "round $round of $rounds: ok ($((SECONDS - began)) s)"
      rm "$dir/$round.log"
    else
      say "round $round of $rounds: FAILED ($((SECONDS - began)) s) with GABION_TEST_SEED=$seed; output: $dir/$round.log"
    fi
  done
  stop_load
  rmdir --ignore-fail-on-non-empty "$dir"
}
