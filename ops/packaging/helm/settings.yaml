# The keys that `master.settings` and `chunkserver.settings` may have. A test compares them with docs/reference/configuration.md.
master:
  [insecure, assume_encrypted, http_certificate, http_private_key, allow_http, client_connections, raft_advertise, client_advertise,
   reserve, previous_key_file, cluster.replicas, cluster.chunk_size, cluster.trash, cluster.tls,
   cluster.default_access,
   cluster.max_retention, cluster.locks, cluster.encrypted_disks, timing.suspect, timing.lost, timing.token, timing.upload_lease,
   timing.session, timing.placement_wait, timing.lease_quiet, timing.tick, timing.stop, raft.snapshot_every,
   raft.keep_log, raft.keep_log_size, raft.heartbeat, raft.lease_reads, repair.urgent, repair.hold_back, repair.source,
   repair.target, repair.cluster, balance.threshold, balance.budget, inventory.keep_unknown, inventory.quiet,
   health.free_percent, health.scrub_age, health.backup_age, health.probe_addresses, health.grace_max, memory.cache,
   memory.write_buffer, memory.write_buffers]
chunkserver:
  [insecure, assume_encrypted, http_certificate, http_private_key, allow_http, client_connections, allow_shared_disks, rack,
   reserve, direct_io, write_memory, scrub_period, scrub_rate, ssd_dirs, hdd_dirs]
