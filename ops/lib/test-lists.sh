# Sorts the system tests by the lists in tests/lists. Sourced after common.sh.
# shellcheck shell=bash disable=SC2154

# entries LIST: prints the lines of a list without its comments.
entries() { grep -vE '^(#|$)' "$top/tests/lists/$1.txt"; }

# listed LIST [REASON]: passes on the test names from the standard input that are on LIST, optionally only those with REASON.
listed() {
  awk -F '  +' -v reason="${2:-}" '
    FILENAME != "-" { if (reason == "" || $2 == reason) names[$1]; next }
    { for (name in names) if ($0 == name || (name ~ /::$/ && index($0, name) == 1)) { print; next } }' <(entries "$1") -
}

# among LINES, except LINES: pass on the lines from the standard input that are, or are not, among LINES.
among() { grep -xFf <(printf '%s\n' "$1") || true; }
except() { grep -vxFf <(printf '%s\n' "$1") || true; }

# choose_system_tests KNOWN [SUITE…]: selects among the test names in KNOWN. Without a suite, it selects the whole run. It sets two
# arrays: `crowded` has the tests that may share a core, and `uncrowded` those that may not.
# shellcheck disable=SC2034 # used by those who source this
choose_system_tests() {
  local known=$1 suite matches='' extras='' long selected alone
  shift
  [ $# -gt 0 ] || matches=$known
  for suite in "$@"; do
    case "$suite" in
      timing) matches+=$(listed real-time <<<"$known") ;;
      *) [[ "$suite" == *::* ]] || suite+=::
        matches+=$(grep -F -- "$suite" <<<"$known") || usage_error "no system test matches $suite; the suites are the files under tests/tests" ;;
    esac
    # These run even without --long.
    case "$suite" in
      upgrade::) extras+=$(listed long "$needs_releases" <<<"$known") ;;
      *upgrade::*|releases::*) extras+=$(listed long "$needs_releases" <<<"$matches") ;;
      s3_clients::*) extras+=$(listed long "$needs_s3_clients" <<<"$matches") ;;
    esac
    matches+=$'\n' extras+=$'\n'$suite$'\n'
  done
  long=$(listed long <<<"$known")
  if [ -z "${GABION_TEST_LONG:-}" ]; then
    [ $# -eq 0 ] || among "$long" <<<"$matches" | except "$extras" | sed 's/^/note: runs only with --long: /' >&2
    matches=$(except "$long" <<<"$matches")
  fi
  selected=$(among "$matches"$'\n'"$extras" <<<"$known")
  alone=$long$'\n'$(listed real-time <<<"$known")
  mapfile -t crowded < <(except "$alone" <<<"$selected" | grep .)
  mapfile -t uncrowded < <(among "$alone" <<<"$selected")
}

# The reasons on the long list that select the tests of `upgrade` and `s3_clients`.
needs_releases='needs the released programs'
needs_s3_clients='needs the recent S3 clients'

# any_chosen REASON: succeeds if a selected test is on the long list for that reason.
any_chosen() { [ -n "$(printf '%s\n' "${uncrowded[@]}" | listed long "$1")" ]; }
