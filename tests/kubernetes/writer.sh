# shellcheck shell=sh
# Runs in a pod until the file `stop` appears, and exits at the first error. It keeps its working directory and two descriptors
# throughout, and reads back each line that it writes.
set -eu
name=$(hostname)
exec 3>>"$name.log"
exec 4<"$name.log"
count=0
until [ -e stop ]; do
  count=$((count + 1))
  echo "$count" >&3
  read -r line <&4
  [ "$line" = "$count" ]
  echo "$count" >"$name.new"
  mv "$name.new" "$name.count"
  sleep 0.5
done
sync "$name.log"
seq "$count" | cmp - "$name.log"
