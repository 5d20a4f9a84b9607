# Prometheus alerting rules. Rules written for etcd also work. The last group uses metrics that only Varve exports.
# Every range is at least 3m, so that it has two samples at the default scrape interval of 1m.
groups:
  - name: varve
    rules:
      # The first three rules assume one job per cluster in each namespace. A target is a member if it exported etcd's
      # metrics in the last week, or if its job or container is named varve.
      - alert: VarveMemberDown
        expr: >-
          up == 0 and on(job, namespace, instance)
          (last_over_time(etcd_server_has_leader[1w]) or up{job="varve"} or up{container="varve"})
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.instance }} is down or does not respond to scrapes"
          action: "Restart or replace it before another member fails. varvectl doctor shows whether it still serves requests."
      - alert: VarveClusterDown
        # Deleted pods have no `up` series. They count for an hour, so that an uninstalled cluster stops alerting.
        expr: >-
          group by(job, namespace) (last_over_time(etcd_server_has_leader[1h]) or up == 0 and on(job, namespace, instance)
          (last_over_time(etcd_server_has_leader[1w]) or up{job="varve"} or up{container="varve"}))
          unless on(job, namespace) etcd_server_has_leader
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No member of {{ $labels.job }} responds"
          action: "Read the members' logs, and check the network between them and Prometheus."
      - alert: VarvePeerUnreachable
        # Also covers members that are not scraped. In a one-way partition, a peer can alternate between active and inactive.
        expr: >-
          count by(job, namespace, Remote) (etcd_network_known_peers
          unless on(job, namespace, instance, Remote) label_replace(etcd_server_id, "Remote", "$1", "server_id", "(.*)")
          unless (etcd_network_active_peers > 0 unless increase(etcd_network_disconnected_peers_total[3m]) > 0))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} members of {{ $labels.job }} have no stable connection to member {{ $labels.Remote }}"
          action: "varvectl member list shows its name and peer URL. Check that it runs, and that this URL is reachable."
      - alert: VarveWritesStalled
        # If a quorum's disks hang, the leader stays, and no fsync finishes to be measured.
        expr: >-
          (etcd_server_proposals_pending > 0 or increase(etcd_server_proposals_failed_total[3m]) > 0)
          and rate(etcd_server_proposals_applied_total[3m]) == 0 and etcd_server_has_leader == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Member {{ $labels.instance }} has a leader, but completes no writes"
          action: "Check the members' disks. Their logs report stalled WAL writes."
      - alert: VarveNoLeader
        expr: etcd_server_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Member {{ $labels.instance }} has no leader and cannot accept writes"
          action: "Check whether the cluster has lost quorum. varvectl doctor lists unreachable members."
      - alert: VarveAlarm
        expr: etcd_debugging_server_alarms == 1
        labels: {severity: critical}
        annotations:
          summary: "Alarm {{ $labels.alarm_type }} is active and the cluster is rejecting writes"
          action: "Follow the steps for this alarm in the guide's Troubleshooting page."
      - alert: VarveDatabaseNearlyFull
        expr: etcd_mvcc_db_total_size_in_bytes > 0.8 * (etcd_server_quota_backend_bytes > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The database on {{ $labels.instance }} exceeds 80% of its quota"
          action: "Run varvectl space to find the growing prefix. Increase --quota-backend-bytes on every member, or delete unused keys and run varvectl alarm disarm --compact, which discards the history."
      - alert: VarveLeaderChanges
        expr: increase(etcd_server_leader_changes_seen_total[1h]) > 3
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.instance }} saw {{ $value | humanize }} leader changes in the last hour"
          action: "Check WAL fsync latency and the network between members."
      - alert: VarveSlowDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "WAL fsync p99 on {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          action: "Move the WAL to a dedicated disk with --wal-dir."
      - alert: VarveProposalsFail
        expr: rate(etcd_server_proposals_failed_total[15m]) > 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Raft proposals are failing on {{ $labels.instance }}"
          action: "Check the member's log for leader loss and unreachable peers."
  - name: varve-only
    rules:
      - alert: VarveArchiveBehind
        expr: varve_archive_behind_seconds > 60 or (varve_archive_behind_seconds and varve_archive_restorable_revision == 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has verified no recovery point for {{ $value | humanizeDuration }}"
          action: "Check that the archive destination is readable and writable, then run varveutl archive verify."
      - alert: VarveArchivePaused
        # A member that withholds only base snapshots still verifies recovery points, so it is not behind.
        expr: varve_archive_paused > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} withholds uploads from its archive (reason: {{ $labels.reason }})"
          action: "Run varvectl doctor. Give the member the archive's key (encryption), free space (disk_space) or a repair (outvoted)."
      - alert: VarveMemberOutvoted
        expr: varve_server_outvoted > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} serves no clients, because its data differs from a quorum's"
          action: "Compare its directory with another member's, using etcd-dump-db diff. If the quorum is right, repair or replace the member."
      - alert: VarveAwaitsAuthentication
        # A new cluster waits until its setup script has enabled authentication.
        expr: varve_server_awaits_auth > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} serves no keys, because its settings require authentication and it is disabled"
          action: "Run varvectl auth enable --root-password-file FILE with the member's root password, or restart it without the setting that its log names."
      - alert: VarveDiskSlowerThanPeers
        expr: varve_disk_state > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is much slower than its peers'"
          action: "Check or replace the disk. The other members must stay up for writes to remain fast."
      - alert: VarveMemberRepaired
        # A repair restarts the member, so the counter is 1 after the first repair and again after the second. The restart
        # keeps the process start time, and shows only as a reset of other counters.
        expr: >-
          (varve_automatic_actions_total{action=~"repair_.*|rejoin"} > 0 unless varve_automatic_actions_total offset 1h > 0)
          or (varve_automatic_actions_total{action=~"repair_.*|rejoin"} > 0 and ignoring(action)
          (resets(etcd_disk_wal_write_bytes_total[1h]) > 0 or resets(varve_scrub_passes_total[1h]) > 0))
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has recovered from corrupt or lost data"
          action: "Check the disk. The damaged files are in member/corrupt in the data directory."
      - alert: VarveHashMismatch
        expr: varve_hash_mismatch > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "A peer of {{ $labels.instance }} has different data"
          action: "Run varvectl doctor, and replace the member that it names."
      - alert: VarveCommitsDeferred
        expr: varve_backend_commits_deferred > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its database, and will stop"
          action: "Free disk space, or file descriptors if the log names them. Delete nothing in the data directory."
      - alert: VarveDerivedFileFailed
        expr: varve_derived_file_failed > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its {{ $labels.file }} file"
          action: "Check the free space, free inodes and file owners in the data directory."
      - alert: VarveLearnerNotCompared
        expr: time() - max without(peer) (varve_hash_matched_timestamp_seconds) > 6 * 3600 and etcd_server_is_learner == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Learner {{ $labels.instance }} has no hash match with a voter from the last 6 hours"
          action: "Run varvectl doctor. The learner's log has the reason for each skipped comparison."
      - alert: VarveLearnerStale
        expr: >-
          (varve_server_leader_contact_age_seconds > 10 or varve_server_replication_lag_seconds > 10)
          and etcd_server_is_learner == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Learner {{ $labels.instance }} is {{ $value | humanizeDuration }} out of date"
          action: "Check its disk and its connection to the leader. Promoting it as a standby now would lose the missing writes."
      - alert: VarveArbiterLeads
        expr: varve_server_leader_priority == 0 and etcd_server_is_leader == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The arbiter {{ $labels.instance }} is the leader"
          action: "Run varvectl doctor to see why no other voter has taken over."
      - alert: VarveRejoinBlocked
        # Assumes one job per cluster in each namespace.
        expr: >-
          sum by(job, namespace) (etcd_server_is_learner)
          >= min by(job, namespace) (varve_server_max_learners and varve_server_auto_rejoin == 1)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "No learner slot is free for --auto-rejoin in {{ $labels.job }}"
          action: "Set --max-learners on every member to one more than the number of permanent learners."
      - alert: VarveScrubOverdue
        expr: 0 < varve_scrub_deadline_timestamp_seconds < time()
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not finished verifying its database in time"
          action: "Look for read errors in the log and in dmesg."
      - alert: VarveOverloaded
        expr: avg_over_time(varve_admission_queued[5m]) > 10
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Requests on {{ $labels.instance }} keep waiting for admission"
          action: "Run varvectl load to find the busiest client. Slow it down, or set --user-rate-limit."
      - alert: VarveClientsWait
        expr: varve_client_waiting_calls > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Requests on {{ $labels.instance }} are waiting for memory"
          action: "Reduce concurrent large range requests or increase --max-in-flight-bytes. The log identifies clients that do not read their responses."
      - alert: VarveClientsCut
        expr: increase(varve_client_cut_connections_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.instance }} disconnected clients that were not reading their responses"
          action: "The member's log identifies the clients."
      - alert: VarveQuotaReserveActive
        expr: varve_quota_reserve_active > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The database on {{ $labels.instance }} is full, and only deletes and Kubernetes' compactor can write"
          action: "Run varvectl space to find the growing prefix. Increase --quota-backend-bytes on every member, or delete unused keys and run varvectl alarm disarm --compact, which discards the history."
      - alert: VarveCompactionDenied
        # A denial counts for an hour. Other clients must repeat it, because it may have been one mistyped command.
        expr: >-
          group by(job, namespace) (varve_compaction_denied{client="kubernetes"} == 1
          or varve_compaction_denied == 1 and varve_compaction_denied offset 70m == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A client of {{ $labels.job }} may not compact, so the history may grow until the quota stops all writes"
          action: "Find the user under 'denied a compaction' in the members' logs. If it is the API server's, or is meant to compact, run varvectl user grant-role USER root, after varvectl user add USER --no-password if it does not exist. If the name is empty, first set --client-cert-auth on every member, and give the certificate a common name."
      - alert: VarveCertificateRejectedByClients
        # gRPC clients retry at least every 144 s. Probes and scans neither verify the member's certificate nor send their own.
        expr: varve_tls_handshake_failure_age_seconds{reason="server_certificate"} < 180
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "TLS handshakes keep failing because {{ $labels.listener }}s reject the certificate of {{ $labels.instance }}"
          action: "The member logs their addresses under 'rejected connection'. Give them the current CA bundle, and restart those that read it only at startup, such as Kubernetes' API server and etcd. If the member's certificate has expired or lacks the address in use, reissue it."
      - alert: VarveClientCertificatesRejected
        expr: varve_tls_handshake_failure_age_seconds{reason="client_certificate"} < 180
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "TLS handshakes keep failing because {{ $labels.instance }} rejects the certificates of {{ $labels.listener }}s"
          action: "The member logs their addresses and the cause under 'rejected connection'. Give them valid certificates from a CA in the member's bundle and restart them, or stop them if they must not connect."
      - alert: VarveRequestsRejected
        expr: rate(varve_admission_rejected_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.instance }} keeps rejecting requests (reason: {{ $labels.reason }})"
          action: "Run varvectl load to find the client. Slow it down, or raise its --user-rate-limit or --prefix-quota."
      - alert: VarveAuditRecordsDropped
        expr: increase(varve_audit_dropped_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The audit log of {{ $labels.instance }} is incomplete"
          action: "Check the free space and the speed of the disk that holds --audit-log."
      - alert: VarveCertificateExpiresSoon
        # By default, cert-manager renews a 90-day certificate when 30 days remain.
        expr: 7 * 86400 <= (varve_certificate_expiry_timestamp_seconds - time()) < 21 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A certificate in {{ $labels.file }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          action: "Renew it, for example with varveutl certs renew. The member needs no restart."
      - alert: VarveCertificateExpiryImminent
        expr: varve_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A certificate in {{ $labels.file }} on {{ $labels.instance }} expires within a week, has expired or cannot be loaded"
          action: "Renew or replace the file. New connections fail without a valid certificate."
