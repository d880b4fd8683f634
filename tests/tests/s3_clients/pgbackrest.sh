#!/usr/bin/env bash
# pgBackRest, which backs PostgreSQL up through a gateway that serves HTTPS with the certificate s3.crt.
if [ "$(id -u)" = 0 ]; then
  chown -R postgres .
  exec setpriv --reuid postgres --regid postgres --clear-groups bash -euxo pipefail -c "$(<"$0")"
fi
PATH=$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -1):$PATH
address=${AWS_ENDPOINT_URL#*://}
export PGHOST=$PWD PGPORT=5432 PGDATA=$PWD/data PGDATABASE=postgres
export PGBACKREST_CONFIG=$PWD/pgbackrest.conf PGBACKREST_STANZA=main

cat >pgbackrest.conf <<END
[global]
repo1-type=s3
repo1-path=/postgres
repo1-s3-bucket=$BUCKET
repo1-s3-endpoint=${address%:*}
repo1-storage-port=${address##*:}
repo1-storage-ca-file=$PWD/s3.crt
repo1-s3-uri-style=path
repo1-s3-region=$AWS_REGION
repo1-s3-key=$AWS_ACCESS_KEY_ID
repo1-s3-key-secret=$AWS_SECRET_ACCESS_KEY
repo1-retention-full=1
repo1-bundle=y
compress-type=lz4
start-fast=y
lock-path=$PWD/locks
spool-path=$PWD/spool
log-level-file=off

[main]
pg1-path=$PGDATA
pg1-socket-path=$PWD
END
initdb --no-sync --wal-segsize 1
cat >>data/postgresql.conf <<END
listen_addresses = ''
unix_socket_directories = '$PWD'
fsync = off
archive_mode = on
archive_command = '$CLIENT archive-push %p'
END
trap 'pg_ctl stop --mode immediate; tail -n 20 server.log' EXIT
pg_ctl start --log server.log
add_rows() { psql -c "insert into rows select md5(random()::text) from generate_series(1, $1)"; }
digest() { psql -Atc "select count(*), md5(string_agg(text, '' order by text)) from rows"; }

"$CLIENT" stanza-create
psql -c 'create table rows (text text)'
add_rows 100000
"$CLIENT" backup --type full
add_rows 1000
"$CLIENT" backup --type incr
# These rows are only in the archived log.
add_rows 1000
before=$(digest)
"$CLIENT" check
pg_ctl stop

rm -r data
"$CLIENT" restore
# Without hot standby, the server accepts connections only when it has replayed the whole log.
pg_ctl start --log server.log --options '-c hot_standby=off'
until pg_isready --quiet; do pg_ctl status && sleep 0.2 || exit; done
[ "$(digest)" = "$before" ]
