# shellcheck shell=bash
# Installs the programs that the suite s3_clients drives against the S3 gateway. Sourced, after common.sh and setup.sh.
# need_s3_clients: the releases that the system's package manager has.
# recent_s3_clients: recent releases, in a directory of their own, which it prints.
# need_s3_applications: the browser, the database and the FUSE helper that the tests of whole applications use.
# A test whose client is missing says that it is skipped.

need_s3_clients() {
  local program
  # Not by PATH, where other releases may come first.
  for program in aws s3cmd rclone restic; do
    [ -x "/usr/bin/$program" ] && continue
    install_packages 'to test the S3 gateway' 'awscli s3cmd rclone restic' 'awscli2 s3cmd rclone restic' \
      'aws-cli s3cmd rclone restic' 'aws-cli s3cmd rclone restic' 'aws-cli s3cmd rclone restic' \
      || say "note: aws, s3cmd, rclone or restic is missing; the tests that need them will be skipped"
    return
  done
}

need_s3_applications() {
  [ -x /usr/bin/chromium ] && [ -x /usr/bin/pgbackrest ] && [ -d /usr/lib/postgresql ] && have fusermount3 && return
  # The tests know only where Debian installs these programs.
  if ! have apt-get || ! install_packages 'to test the S3 gateway' 'chromium fuse3 pgbackrest postgresql' '' '' '' ''; then
    say "note: Chromium, fusermount3, pgBackRest or PostgreSQL is missing; the tests that need them will be skipped"
  fi
}

# Exact releases, so that a test fails only for a change of Gabion. DuckDB loads only extensions of its own release, and only
# if they carry its makers' signature.
s3_conda_packages=(awscli=2.36.47 minio-client=2025.08.13.08.35.41 opentofu=1.11.5 rclone=1.73.3 restic=0.18.1 s5cmd=2.3.0
  nginx=1.31.1 terraform-provider-aws=6.46.0)
s3_python_packages=('boto3[crt]==1.45.8' 'deltalake==1.7.0' 'django==5.2.20' 'django-storages==1.14.6' 'duckdb==1.5.5'
  'duckdb-extension-httpfs==1.5.5' 'polars==2.2.0')
s3_node_packages=(@aws-sdk/client-s3@3.1203.0 @aws-sdk/lib-storage@3.1203.0 @aws-sdk/s3-request-presigner@3.1203.0)

recent_s3_clients() {
  local dir=$target_dir-s3-clients
  mkdir -p "$dir"
  need_s3_applications
  install_once "$dir" conda "${s3_conda_packages[@]}"
  install_once "$dir" python "${s3_python_packages[@]}"
  install_once "$dir" node "${s3_node_packages[@]}"
  printf '%s\n' "$dir"
}
