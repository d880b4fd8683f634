# shellcheck shell=bash disable=SC2154
# Installs what the tests of the Helm chart need. Sourced, after common.sh and setup.sh.
# need_helm DIR: sets `helm` to the program's path, and fails if it is missing.
# need_kubernetes DIR: unpacks Kubernetes and a container runtime into DIR/kubernetes, and fails if that is not possible.
# check_chart: lints the chart with several sets of values, and checks its schema and what it renders.
#   It needs test-report.sh.

need_helm() {
  ! have micromamba || install_once "$1/helm" conda kubernetes-helm=4.2.0
  helm=$(command -v "$1/helm/conda/bin/helm" || command -v helm)
}

need_kubernetes() {
  local dir=$1/kubernetes package
  { have micromamba && have apt-get; } || return 1
  install_once "$dir" conda kubernetes-{server,node,client}=1.34.3 etcd=3.4.16 coredns=1.8.4
  [ -d "$dir/conda" ] || return 1
  [ ! -d "$dir/debian" ] || return 0
  # Installing these packages would start a service, and change the machine's iptables.
  rm -rf "$dir/download" && mkdir "$dir/download"
  as_root apt-get update -qq || say "apt-get update failed; continuing with the existing package lists"
  (cd "$dir/download" && apt-get download -qq containerd runc containernetworking-plugins busybox-static \
    iptables libip4tc2 libip6tc2 libxtables12) || return 1
  for package in "$dir"/download/*.deb; do dpkg -x "$package" "$dir/download/files" || return 1; done
  mv "$dir/download/files" "$dir/debian" && rm -r "$dir/download"
}

check_chart() {
  local chart=$top/ops/packaging/helm values version
  for values in gateway.allowHttp=true 'external.masters={m1:7001},external.keySecret=key' \
    web.enabled=true,web.url=https://files.test,web.issuer=https://id.test,web.keySecret=web,web.clientSecret=id,web.tlsSecret=web,gateway.enabled=false \
    driver.enabled=false,backup.enabled=false,gateway.tlsSecret=s3,ipv6=true,master.ids.2=4; do
    "$helm" lint --strict --quiet --kube-version 1.34.0 --set "image=gabion:test,$values" "$chart" || return
  done
  version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$top/Cargo.toml")
  grep -qx "appVersion: $version" "$chart/Chart.yaml" || { say "the chart's appVersion is not $version"; return 1; }
  install_once "$target_dir/tools/helm" python pyyaml==6.0.3
  [ -d "$target_dir/tools/helm/python" ] || { skip_step "the chart's values" "needs Python with pip"; return; }
  HELM=$helm PYTHONPATH=$top/tests/kubernetes "$target_dir/tools/helm/python/bin/python" -B -m unittest value_effects rendering value_checks
}
