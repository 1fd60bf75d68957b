# Alerts for Cairn. "critical" means that clients fail, or that the next fault loses data.
groups:
  - name: cairn
    rules:
      - alert: CairnNodeDown
        expr: up{job="cairn"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer. Start it, or replace it with 'cairn node'."

      - alert: CairnGroupWithoutLeader
        expr: max by (cluster, group) (cairn_raft_leader) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }} has no leader. Bring back a majority of its nodes; see Recovering."

      - alert: CairnReadOnly
        expr: cairn_read_only > 0
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full. Make room, or enlarge it."

      - alert: CairnStorageFailing
        expr: max by (cluster, instance) (cairn_storage_background_failing) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its tables. Its log says why."

      - alert: CairnReplicaDamaged
        expr: cairn_replica_damaged > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }} is damaged on {{ $labels.instance }}. Check that disk; see Recovering."

      - alert: CairnClockSkewed
        expr: cairn_clock_skewed > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} neither leads nor routes until its clock is set."

      - alert: CairnDiskFillsUp
        expr: predict_linear(cairn_disk_free_bytes[6h], 86400) < cairn_disk_reserve_bytes
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "At this rate the disk of {{ $labels.instance }} is full within a day."

      - alert: CairnCertificateEnds
        expr: (cairn_certificate_end_seconds > 0) - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} ends within two weeks. Renew it; see TLS."

      - alert: CairnReplicaLags
        expr: max by (cluster, group) (cairn_raft_commit_index offset 5m) > on (cluster, group) group_right cairn_raft_applied_index
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is more than five minutes behind in group {{ $labels.group }}."

      - alert: CairnFrequentElections
        expr: max by (cluster, group) (changes(cairn_raft_term[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} keeps changing its leader. Look at the network and the disks."

      # Not queries or updates, which take as long as they have documents to look at.
      - alert: CairnSlowWrites
        expr: |
          histogram_quantile(0.99, sum by (cluster, le)
            (rate(cairn_command_duration_seconds_bucket{command=~"findAndModify|commitTransaction|insert"}[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One write in a hundred takes more than a second. Look at the disks and at the slow operations."

      - alert: CairnAuditEventsLost
        expr: increase(cairn_audit_lost_events_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit log."

      - alert: CairnBackupsFailing
        expr: max by (cluster) (cairn_backup_failing) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The cluster cannot back itself up, or cannot archive its changes. cairn status says why."

      # For a backup a day, by backup.to or by cairn backup create.
      - alert: CairnBackupOld
        expr: min by (cluster) (cairn_backup_age_seconds) > 36 * 3600
        labels: {severity: warning}
        annotations:
          summary: "The last good backup is more than a day and a half old."
