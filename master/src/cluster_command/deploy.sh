#!/usr/bin/env bash
# Copies each machine's keys and settings to it over ssh, and runs install.sh there. It is safe to run again.
#   deploy.sh [--user USER] [HOST...]
# It logs in as root, or as USER, who needs passwordless sudo. If you give no HOST, it deploys to all machines.
set -euo pipefail
shopt -s nullglob

user=root sudo='' hosts=()
while [ $# -gt 0 ]; do
  case $1 in
    --user) user=${2:?--user needs a name}; shift ;;
    -h | --help) sed -n '2,4s/^# //p' "$0"; exit 0 ;;
    *) hosts+=("$(basename -- "${1,,}")") ;;
  esac
  shift
done
[ "$user" = root ] || sudo='sudo -n '
cd -- "$(dirname -- "$0")"
if [ ${#hosts[@]} = 0 ]; then
  for machine in machines/*/; do hosts+=("$(basename "$machine")"); done
fi
for host in "${hosts[@]}"; do
  [ -d "machines/$host" ] || { echo "error: there is no machine $host in $PWD/machines" >&2; exit 3; }
done

# The keys are unpacked into a private directory, which is deleted afterwards.
# shellcheck disable=SC2016 # the remote shell expands it
remote='dir=$(mktemp -d) && trap "rm -rf $dir" EXIT && tar -xf - -C "$dir" && bash "$dir/install.sh" "$dir"/machines/*'
failed=()
for host in "${hosts[@]}"; do
  echo "== $host" >&2
  # shellcheck disable=SC2029 # the command is put together here
  tar -cf - install.sh "machines/$host" | ssh "$user@$host" "${sudo}sh -c '$remote'" || failed+=("$host")
done
if [ ${#failed[@]} -gt 0 ]; then
  echo "error: the installation failed on ${failed[*]}; correct the errors above, and run this script again" >&2
  exit 1
fi
