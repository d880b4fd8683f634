# The steps of ops/test, and its closing report. Sourced after test-lists.sh; uses the file `log`.
# shellcheck shell=bash disable=SC2154

# step NAME COMMAND…: runs COMMAND and logs its output. A failure does not end the script, so that one run shows all failures.
step() {
  local name=$1 began=$SECONDS result=ok
  shift
  say "== $name"
  "$@" 2>&1 | tee -a "$log" || result=FAILED
  printf '\n== %s: %s (%s s)\n' "$name" "$result" $((SECONDS - began)) | tee -a "$log" >&2
}

# Prints how many steps have failed so far.
failed_steps() { grep -acE '^== .*: FAILED \([0-9]+ s\)$' "$log" || true; }

# skip_step NAME WHY
skip_step() { printf 'skipped: %s: %s\n' "$1" "$2" | tee -a "$log" >&2; }

# section TITLE LINES: prints both, unless there are no lines.
section() { [ -z "$2" ] || say $'\n'"$1:"$'\n'"$2"; }

# Prints the beginning of the first panic of each of the first three failed tests. A test's own output is far up in a long log,
# and continuous integration may keep only the end.
first_panics() {
  awk '/^---- .* stdout ----$/ {wanted = ++tests <= 3; left = 0}
    wanted && /^thread .* panicked at / {wanted = 0; left = 30}
    /^(stack backtrace:|failures:)$/ {left = 0}
    left && NF {left--; print substr($0, 1, 200)}' "$log"
}

# Prints the report, and ends the script with the result of the run.
conclude() {
  local passed failed ignored skips unlisted
  read -r passed failed ignored < <(sed -n 's/^test result: .* \([0-9]*\) passed; \([0-9]*\) failed; \([0-9]*\) ignored;.*/\1 \2 \3/p' "$log" |
    awk '{p += $1; f += $2; i += $3} END {print p + 0, f + 0, i + 0}')
  section "the slowest tests, in seconds" "$(sed -nE 's/^test (.*) \.\.\. [a-zA-Z]+ <([0-9]+\.[0-9])[0-9]*s>$/\2\t\1/p' "$log" | sort -rn | sed -n 1,20p)"
  section "steps" "$(sed -nE 's/^== (.*: (ok|FAILED) \([0-9]+ s\))$/\1/p' "$log")"
  section "why the first tests have failed" "$(first_panics)"
  # A test program lists its failures at its end.
  section "failed tests, and how often each has failed" \
    "$(awk '/^failures:$/ {listed = 1; next} listed && /^    [^ ]+$/ {print $1; next} {listed = 0}' "$log" | sort | uniq -c | sort -rns -k 1,1)"

  skips=$(sed -nE 's/^skipped: //p; s/^test (.*) \.\.\. ignored(, )?/\1: /p' "$log" | sort -u)
  unlisted=$(grep -vEf <(entries skips | sed 's/  .*//') <<<"$skips" || true)
  section "skips that are not in tests/lists/skips.txt, and therefore fail CI" "$unlisted"
  [ -z "${CI:-}" ] || [ -z "$unlisted" ] || failed=$((failed + $(wc -l <<<"$unlisted")))

  # A test that cannot run says so and returns, which its runner counts as a pass.
  skips=$(grep -ac '^skipped: ' "$log" || true)
  passed=$((passed > skips ? passed - skips : 0))
  [ "$failed" -gt 0 ] || failed=$(failed_steps)
  [ $((passed + failed)) -gt 0 ] || { say "no test has run"; failed=1; }
  echo "$passed passed, $failed failed, $((skips + ignored)) skipped"
  exit $((failed > 0))
}
