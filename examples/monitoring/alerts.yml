# Alerts for the brokers of the job "lipno". Each runbook is an entry of Lipno's manual.
groups:
  - name: lipno
    rules:
      - alert: LipnoBrokerDown
        expr: up{job="lipno"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer: it is down, was refused by its cluster, or waits for it"
          runbook: docs/operate/troubleshoot.md#a-broker-is-missing
      - alert: LipnoBrokerMissing
        expr: min by (job) (lipno_brokers_missing) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The cluster goes on without {{ $value }} of its brokers"
          runbook: docs/operate/troubleshoot.md#a-broker-is-missing
      - alert: LipnoVoterMissing
        expr: max by (job) (lipno_voters) > max by (job) (lipno_voters_heard)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A voter of the metadata is away, and no other broker has taken its vote"
          runbook: docs/operate/troubleshoot.md#a-voter-never-returns
      - alert: LipnoQuorumLost
        expr: max by (job) (lipno_metadata_quorum) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No broker has a controller: no leaders are elected and no topics change"
          runbook: docs/operate/troubleshoot.md#the-quorum-is-lost
      - alert: LipnoBrokerCutOff
        expr: lipno_metadata_quorum == 0 and on (job) max by (job) (lipno_metadata_quorum) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs, but does not reach the majority"
          runbook: docs/operate/troubleshoot.md#a-broker-is-on-the-minority-side
      - alert: LipnoTwoClusters
        expr: count by (job) (count by (job, cluster_id) (lipno_broker_info)) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The brokers belong to {{ $value }} different clusters"
          runbook: docs/operate/troubleshoot.md#a-disk-was-wiped-or-cloned
      - alert: LipnoPartitionsOffline
        expr: max by (job) (lipno_partitions_offline and on (instance) lipno_metadata_quorum == 1) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Partitions without a leader: {{ $value }}"
          runbook: docs/operate/troubleshoot.md#other-messages
      - alert: LipnoPartitionsUnderMinIsr
        expr: max by (job) (lipno_partitions_under_min_isr and on (instance) lipno_metadata_quorum == 1) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Partitions that refuse acks=all: {{ $value }}"
          runbook: docs/operate/troubleshoot.md#other-messages
      - alert: LipnoPartitionsUnderReplicated
        expr: min by (job) (lipno_partitions_under_replicated) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Partitions with a replica that is not in sync: {{ $value }}"
          runbook: docs/operate/troubleshoot.md#other-messages
      - alert: LipnoReplicasOffline
        expr: lipno_replicas_offline > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Logs on {{ $labels.instance }} have failed"
          runbook: docs/operate/troubleshoot.md#other-messages
      - alert: LipnoUncleanElection
        expr: increase(lipno_unclean_leader_elections_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} leads by an unclean election, so acknowledged records may be lost"
          runbook: docs/operate/troubleshoot.md#other-messages
      - alert: LipnoDiskFillsUp
        expr: lipno_log_dir_free_bytes / lipno_log_dir_size_bytes < 0.2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Less than a fifth of {{ $labels.dir }} on {{ $labels.instance }} is free"
          runbook: docs/operate/troubleshoot.md#a-disk-is-full
      - alert: LipnoDiskFull
        expr: lipno_log_dir_full == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }} is full"
          runbook: docs/operate/troubleshoot.md#a-disk-is-full
      - alert: LipnoDiskSlow
        expr: max_over_time(lipno_log_dir_slow[10m]) == 1
        labels: {severity: warning}
        annotations:
          summary: "Syncs of {{ $labels.dir }} on {{ $labels.instance }} took seconds"
          runbook: docs/operate/troubleshoot.md#a-disk-is-slow
      - alert: LipnoClockOff
        expr: abs(lipno_clock_seconds - timestamp(lipno_clock_seconds)) > 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of {{ $labels.instance }} and of Prometheus differ by more than a minute"
          runbook: docs/operate/troubleshoot.md#a-clock-jumps
      - alert: LipnoWritesStandStill
        expr: lipno_troubles{kind="writes"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Partitions that {{ $labels.instance }} leads acknowledge nothing"
          runbook: docs/operate/troubleshoot.md#writes-stand-still
      - alert: LipnoLinkFails
        expr: lipno_troubles{kind="link"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot exchange records with another live broker"
          runbook: docs/operate/troubleshoot.md#two-brokers-cannot-reach-each-other
      - alert: LipnoCoordinatorFails
        expr: lipno_troubles{kind="coordinator"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Groups or transactions cannot be loaded on {{ $labels.instance }}"
          runbook: docs/operate/troubleshoot.md#other-messages
      - alert: LipnoTableStandsStill
        expr: lipno_troubles{kind=~"table|store|files"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Tables get no rows from {{ $labels.instance }}, or lack files"
          runbook: docs/operate/troubleshoot.md#the-lake
      - alert: LipnoLogDamaged
        expr: lipno_troubles{kind=~"damage|lost"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Logs on {{ $labels.instance }} are damaged and not healed"
          runbook: docs/operate/troubleshoot.md#a-log-is-damaged
      - alert: LipnoDiskDamagesLogs
        # increase() does not see what was counted before a series' first sample.
        expr: >-
          sum by (job, instance) (increase(lipno_log_damage_total[1d]) > 0
          or (max_over_time(lipno_log_damage_total[1d]) > 0 unless last_over_time(lipno_log_damage_total[1d] offset 1d)))
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found damage in its logs: check its disks"
          runbook: docs/operate/troubleshoot.md#a-log-is-damaged
      - alert: LipnoTransactionHangs
        expr: lipno_troubles{kind="hanging"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Transactions on {{ $labels.instance }} hold up consumers and tables, and nobody ends them"
          runbook: docs/operate/troubleshoot.md#a-transaction-hangs
      - alert: LipnoBrokerSlow
        expr: max_over_time(lipno_troubles{kind="pace"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is much slower than the other brokers, and has stepped aside"
          runbook: docs/operate/troubleshoot.md#a-broker-is-much-slower-than-the-others
      - alert: LipnoLakeFails
        expr: increase(lipno_lake_errors_total[10m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps failing to write tables"
          runbook: docs/operate/troubleshoot.md#the-lake
      - alert: LipnoTableNotPublished
        # The second part is for a wrong key or right, for brokers whose configs differ, and for keys to single tables.
        expr: >-
          max by (job, instance) (lipno_lake_publish_lag_seconds > 900 or lipno_troubles{kind=~"publish|catalogs|keys"} > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not keep Glue or the REST catalog current, or cannot make keys for tables"
          runbook: docs/operate/troubleshoot.md#the-lake
      - alert: LipnoStateTableBehind
        expr: lipno_lake_latest_lag_seconds > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The state table of {{ $labels.topic }} is more than an hour behind"
          runbook: docs/operate/troubleshoot.md#the-lake
      - alert: LipnoStateTableDiffers
        expr: lipno_lake_latest_warnings > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The state table of {{ $labels.topic }} is likely to differ from its source"
          runbook: docs/operate/troubleshoot.md#the-lake
      - alert: LipnoArrangingStalled
        expr: lipno_lake_arranging_stalled_tables > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot partition or sort a table"
          runbook: docs/operate/troubleshoot.md#the-lake
      - alert: LipnoColdReadsFail
        expr: max by (job, instance) (lipno_cold_read_wait_seconds > 30 or lipno_troubles{kind="cold"} > 0)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot read or prove old records in a table"
          runbook: docs/operate/troubleshoot.md#cold-topics-and-saves
      - alert: LipnoSavesFail
        # A quiet cluster saves once a minute.
        expr: max by (job) (lipno_save_age_seconds > 300 or lipno_troubles{kind="saves"} > 0)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The cluster is not saved in its lake: nothing is released, and a restore would lose more"
          runbook: docs/operate/troubleshoot.md#cold-topics-and-saves
      - alert: LipnoTableDiffers
        expr: lipno_lake_sampled_faults > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} found rows that differ from the log: run lipno lake verify"
          runbook: docs/operate/troubleshoot.md#the-lake
      - alert: LipnoConnectionsRefused
        expr: increase(lipno_connections_refused_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is at a limit on connections"
          runbook: docs/operate/monitor.md#metrics-and-alerts
      - alert: LipnoSqlFails
        expr: max by (job, instance) (lipno_troubles{kind=~"sql|scheduled"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} serves no SQL, or a scheduled table keeps failing"
          runbook: docs/use/sql.md#operate
      - alert: LipnoImportFails
        expr: max by (job, import) (lipno_import_failing or lipno_import_files{state="refused"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The import {{ $labels.import }} stands still, or has refused a file: run lipno import status"
          runbook: docs/operate/troubleshoot.md#imports
      - alert: LipnoMirrorFails
        expr: max by (job, mirror, topic) (lipno_mirror_failing) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The mirror {{ $labels.mirror }} does not copy {{ $labels.topic }}: run lipno mirror status"
          runbook: docs/operate/troubleshoot.md#mirrors
      - alert: LipnoMirrorLags
        expr: max by (job, mirror, topic) (lipno_mirror_lag_seconds) > 300
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The mirror {{ $labels.mirror }} is over five minutes behind in {{ $labels.topic }}"
          runbook: docs/operate/troubleshoot.md#mirrors
      - alert: LipnoMirrorPaused
        expr: max by (job, mirror) (lipno_mirror_paused) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The mirror {{ $labels.mirror }} is still paused, while its source's retention goes on"
          runbook: docs/operate/troubleshoot.md#mirrors
      - alert: LipnoMirrorMissedRecords
        expr: max by (job, mirror, topic) (delta(lipno_mirror_missed_offsets_total[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: "The source of {{ $labels.mirror }} has deleted records of {{ $labels.topic }} before they were copied"
          runbook: docs/operate/troubleshoot.md#mirrors
      - alert: LipnoShareGroupStandsStill
        expr: lipno_troubles{kind="share_groups"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A share group on {{ $labels.instance }} cannot store its state or write its dead letters"
          runbook: docs/operate/troubleshoot.md#other-messages
      - alert: LipnoShareGroupLosesRecords
        expr: increase(lipno_share_missed_offsets_total[1h]) > 0 or increase(lipno_dead_letters_dropped_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "A share group has lost records or dead letters; the log of {{ $labels.instance }} names it"
          runbook: docs/operate/troubleshoot.md#other-messages
      - alert: LipnoErasureNotDone
        expr: max by (job) (lipno_troubles{kind="erasures"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "An erasure is not done after an hour: run lipno erase --list"
          runbook: docs/operate/erase.md#when-it-is-not-done
      - alert: LipnoIssuerAway
        expr: lipno_troubles{kind="issuer"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot read the keys of the issuer of tokens"
          runbook: docs/operate/identity-provider.md#when-tokens-end-and-keys-change
      - alert: LipnoCertificateExpires
        expr: lipno_tls_expiry_seconds < 7 * 86400
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.listener }} on {{ $labels.instance }} expires within a week"
          runbook: docs/operate/monitor.md#metrics-and-alerts
