# shellcheck shell=bash
# Each node on a host of its own, for `ops/cluster up --hosts`. Sourced; uses dir.
#
# A host is a network namespace, joined to the others' and to this machine by a bridge. A disabled port of that bridge
# drops every packet without a word, while the process runs on and believes its connections alive. Addresses are from
# 198.18.0.0/15, which is set aside for benchmarks. The file hosts names the network: one for each base port.

has_hosts() { [ -f "$dir/hosts" ]; }

need_hosts() {
  { have ip && have bridge; } || fail "--hosts requires the ip and bridge commands" "install iproute2"
  [ "$(id -u)" = 0 ] || fail "--hosts requires root to create network namespaces" "run this script with sudo, or omit --hosts"
}

subnet_of() { printf '198.18.%s\n' "$(($1 / 256))"; } # BASE_PORT; clusters side by side are more than 256 ports apart

address_of() { # NODE BASE_PORT
  case "$1" in
    m*) printf '%s.%s\n' "$(subnet_of "$2")" "$((10 + ${1#m}))" ;;
    c*) printf '%s.%s\n' "$(subnet_of "$2")" "$((100 + ${1#c}))" ;;
  esac
}

host_of() { printf 'gabion-%s-%s\n' "$(cat "$dir/hosts")" "$1"; }
# Names of interfaces have at most 15 bytes.
port_of() { printf 'gab%s%s\n' "$(cat "$dir/hosts")" "$1"; }

# Makes a node's host if it is not there: after the first start, after `down`, after a reboot.
make_host() { # NODE
  local network bridge host port
  network=$(cat "$dir/hosts") bridge=$(port_of '') host=$(host_of "$1") port=$(port_of "$1")
  [ -e "/run/netns/$host" ] && return
  if ! ip link show "$bridge" >/dev/null 2>&1; then
    ip link add "$bridge" type bridge
    ip addr add "$(subnet_of "$network").1/24" dev "$bridge"
    ip link set "$bridge" up
  fi
  ip netns add "$host"
  ip link add "$port" type veth peer name eth0 netns "$host"
  ip link set "$port" master "$bridge" up
  ip -n "$host" addr add "$(address_of "$1" "$network")/24" dev eth0
  ip -n "$host" link set eth0 up
  ip -n "$host" link set lo up
}

remove_hosts() { # NODE…
  local node
  for node in "$@"; do ip netns del "$(host_of "$node")" 2>/dev/null || true; done
  ip link del "$(port_of '')" 2>/dev/null || true
}

# Disabled and forwarding, as the kernel numbers a port's states.
cut_host() { bridge link set dev "$(port_of "$1")" state 0; }
join_host() { bridge link set dev "$(port_of "$1")" state 3; }
