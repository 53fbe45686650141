# `promtool test rules alerts_test.yml`: each alert is silent for 20 minutes, and fires in the trouble that follows.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="lipno", instance="a"}', values: 1x19 0x40}
      - {series: 'up{job="lipno", instance="b"}', values: 1x19 1x40}
    alert_rule_test:
      - {alertname: LipnoBrokerDown, eval_time: 19m}
      - alertname: LipnoBrokerDown
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, severity: warning}
            exp_annotations:
              summary: "a does not answer: it is down, was refused by its cluster, or waits for it"
              runbook: docs/operate/troubleshoot.md#a-broker-is-missing
  - interval: 1m
    input_series:
      - {series: 'lipno_brokers_missing{job="lipno", instance="a"}', values: 0x19 1x40}
      - {series: 'lipno_brokers_missing{job="lipno", instance="b"}', values: 2x19 2x40}
    alert_rule_test:
      - {alertname: LipnoBrokerMissing, eval_time: 19m}
      - alertname: LipnoBrokerMissing
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, severity: warning}
            exp_annotations:
              summary: "The cluster goes on without 1 of its brokers"
              runbook: docs/operate/troubleshoot.md#a-broker-is-missing
  - interval: 1m
    input_series:
      - {series: 'lipno_voters{job="lipno", instance="a"}', values: 3x19 3x40}
      - {series: 'lipno_voters{job="lipno", instance="b"}', values: 3x19 3x40}
      - {series: 'lipno_voters_heard{job="lipno", instance="a"}', values: 3x19 2x40}
      - {series: 'lipno_voters_heard{job="lipno", instance="b"}', values: 1x19 1x40}
    alert_rule_test:
      - {alertname: LipnoVoterMissing, eval_time: 19m}
      - alertname: LipnoVoterMissing
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, severity: warning}
            exp_annotations:
              summary: "A voter of the metadata is away, and no other broker has taken its vote"
              runbook: docs/operate/troubleshoot.md#a-voter-never-returns
  - interval: 1m
    input_series:
      - {series: 'lipno_metadata_quorum{job="lipno", instance="a"}', values: 1x19 0x40}
      - {series: 'lipno_metadata_quorum{job="lipno", instance="b"}', values: 0x19 0x40}
    alert_rule_test:
      - {alertname: LipnoQuorumLost, eval_time: 19m}
      - alertname: LipnoQuorumLost
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, severity: critical}
            exp_annotations:
              summary: "No broker has a controller: no leaders are elected and no topics change"
              runbook: docs/operate/troubleshoot.md#the-quorum-is-lost
  - interval: 1m
    input_series:
      - {series: 'lipno_metadata_quorum{job="lipno", instance="a"}', values: 0x19 0x40}
      - {series: 'lipno_metadata_quorum{job="lipno", instance="b"}', values: 0x19 1x40}
    alert_rule_test:
      - {alertname: LipnoBrokerCutOff, eval_time: 19m}
      - alertname: LipnoBrokerCutOff
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, severity: warning}
            exp_annotations:
              summary: "a runs, but does not reach the majority"
              runbook: docs/operate/troubleshoot.md#a-broker-is-on-the-minority-side
  - interval: 1m
    input_series:
      - {series: 'lipno_broker_info{job="lipno", instance="a", cluster_id="x"}', values: 1x19 1x40}
      - {series: 'lipno_broker_info{job="lipno", instance="b", cluster_id="x"}', values: 1x19 stale}
      - {series: 'lipno_broker_info{job="lipno", instance="b", cluster_id="y"}', values: _x20 1x40}
    alert_rule_test:
      - {alertname: LipnoTwoClusters, eval_time: 19m}
      - alertname: LipnoTwoClusters
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, severity: critical}
            exp_annotations:
              summary: "The brokers belong to 2 different clusters"
              runbook: docs/operate/troubleshoot.md#a-disk-was-wiped-or-cloned
  - interval: 1m
    input_series:
      - {series: 'lipno_partitions_offline{job="lipno", instance="a"}', values: 0x19 1x40}
      - {series: 'lipno_partitions_offline{job="lipno", instance="b"}', values: 7x19 7x40}
      - {series: 'lipno_metadata_quorum{job="lipno", instance="a"}', values: 1x19 1x40}
      - {series: 'lipno_metadata_quorum{job="lipno", instance="b"}', values: 0x19 0x40}
    alert_rule_test:
      - {alertname: LipnoPartitionsOffline, eval_time: 19m}
      - alertname: LipnoPartitionsOffline
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, severity: critical}
            exp_annotations:
              summary: "Partitions without a leader: 1"
              runbook: docs/operate/troubleshoot.md#other-messages
  - interval: 1m
    input_series:
      - {series: 'lipno_partitions_under_min_isr{job="lipno", instance="a"}', values: 0x19 1x40}
      - {series: 'lipno_partitions_under_min_isr{job="lipno", instance="b"}', values: 7x19 7x40}
      - {series: 'lipno_metadata_quorum{job="lipno", instance="a"}', values: 1x19 1x40}
      - {series: 'lipno_metadata_quorum{job="lipno", instance="b"}', values: 0x19 0x40}
    alert_rule_test:
      - {alertname: LipnoPartitionsUnderMinIsr, eval_time: 19m}
      - alertname: LipnoPartitionsUnderMinIsr
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, severity: critical}
            exp_annotations:
              summary: "Partitions that refuse acks=all: 1"
              runbook: docs/operate/troubleshoot.md#other-messages
  - interval: 1m
    input_series:
      - {series: 'lipno_partitions_under_replicated{job="lipno", instance="a"}', values: 0x19 1x40}
      - {series: 'lipno_partitions_under_replicated{job="lipno", instance="b"}', values: 0x19 1x40}
    alert_rule_test:
      - {alertname: LipnoPartitionsUnderReplicated, eval_time: 19m}
      - alertname: LipnoPartitionsUnderReplicated
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, severity: warning}
            exp_annotations:
              summary: "Partitions with a replica that is not in sync: 1"
              runbook: docs/operate/troubleshoot.md#other-messages
  - interval: 1m
    input_series:
      - {series: 'lipno_replicas_offline{job="lipno", instance="a"}', values: 0x19 1x40}
    alert_rule_test:
      - {alertname: LipnoReplicasOffline, eval_time: 19m}
      - alertname: LipnoReplicasOffline
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, severity: critical}
            exp_annotations:
              summary: "Logs on a have failed"
              runbook: docs/operate/troubleshoot.md#other-messages
  - interval: 1m
    input_series:
      - {series: 'lipno_unclean_leader_elections_total{job="lipno", instance="a"}', values: 0x19 1x40}
    alert_rule_test:
      - {alertname: LipnoUncleanElection, eval_time: 19m}
      - alertname: LipnoUncleanElection
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, severity: critical}
            exp_annotations:
              summary: "a leads by an unclean election, so acknowledged records may be lost"
              runbook: docs/operate/troubleshoot.md#other-messages
  - interval: 1m
    input_series:
      - {series: 'lipno_log_dir_free_bytes{job="lipno", instance="a", dir="/d"}', values: 21x19 19x40}
      - {series: 'lipno_log_dir_size_bytes{job="lipno", instance="a", dir="/d"}', values: 100x19 100x40}
    alert_rule_test:
      - {alertname: LipnoDiskFillsUp, eval_time: 19m}
      - alertname: LipnoDiskFillsUp
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, dir: /d, severity: warning}
            exp_annotations:
              summary: "Less than a fifth of /d on a is free"
              runbook: docs/operate/troubleshoot.md#a-disk-is-full
  - interval: 1m
    input_series:
      - {series: 'lipno_log_dir_full{job="lipno", instance="a", dir="/d"}', values: 0x19 1x40}
    alert_rule_test:
      - {alertname: LipnoDiskFull, eval_time: 19m}
      - alertname: LipnoDiskFull
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, dir: /d, severity: critical}
            exp_annotations:
              summary: "/d on a is full"
              runbook: docs/operate/troubleshoot.md#a-disk-is-full
  - interval: 1m
    input_series:
      - {series: 'lipno_log_dir_slow{job="lipno", instance="a", dir="/d"}', values: 0x19 1x40}
    alert_rule_test:
      - {alertname: LipnoDiskSlow, eval_time: 19m}
      - alertname: LipnoDiskSlow
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, dir: /d, severity: warning}
            exp_annotations:
              summary: "Syncs of /d on a took seconds"
              runbook: docs/operate/troubleshoot.md#a-disk-is-slow
  - interval: 1m
    input_series:
      - {series: 'lipno_clock_seconds{job="lipno", instance="a"}', values: 5+60x19 0+60x40}
    alert_rule_test:
      - {alertname: LipnoClockOff, eval_time: 19m}
      - alertname: LipnoClockOff
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, severity: warning}
            exp_annotations:
              summary: "The clocks of a and of Prometheus differ by more than a minute"
              runbook: docs/operate/troubleshoot.md#a-clock-jumps
  - interval: 1m
    input_series:
      - {series: 'lipno_lake_publish_lag_seconds{job="lipno", instance="a", catalog="glue"}', values: 0+60x40}
    alert_rule_test:
      - {alertname: LipnoTableNotPublished, eval_time: 20m}
      - alertname: LipnoTableNotPublished
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, severity: warning}
            exp_annotations:
              summary: "a does not keep Glue or the REST catalog current, or cannot make keys for tables"
              runbook: docs/operate/troubleshoot.md#the-lake
  - interval: 1m
    input_series:
      - {series: 'lipno_lake_latest_lag_seconds{job="lipno", instance="a", topic="t"}', values: 0+60x80}
    alert_rule_test:
      - {alertname: LipnoStateTableBehind, eval_time: 60m}
      - alertname: LipnoStateTableBehind
        eval_time: 70m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, topic: t, severity: warning}
            exp_annotations:
              summary: "The state table of t is more than an hour behind"
              runbook: docs/operate/troubleshoot.md#the-lake
  - interval: 1m
    input_series:
      - {series: 'lipno_lake_latest_warnings{job="lipno", instance="a", topic="t"}', values: 0x10 1x30}
    alert_rule_test:
      - {alertname: LipnoStateTableDiffers, eval_time: 20m}
      - alertname: LipnoStateTableDiffers
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, topic: t, severity: warning}
            exp_annotations:
              summary: "The state table of t is likely to differ from its source"
              runbook: docs/operate/troubleshoot.md#the-lake
  - interval: 1m
    input_series:
      - {series: 'lipno_lake_errors_total{job="lipno", instance="a"}', values: 0 0 1x17 2+1x40}
    alert_rule_test:
      - {alertname: LipnoLakeFails, eval_time: 19m}
      - alertname: LipnoLakeFails
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, severity: warning}
            exp_annotations:
              summary: "a keeps failing to write tables"
              runbook: docs/operate/troubleshoot.md#the-lake
  - interval: 1m
    input_series:
      - {series: 'lipno_lake_sampled_faults{job="lipno", instance="a"}', values: 0x19 1x40}
    alert_rule_test:
      - {alertname: LipnoTableDiffers, eval_time: 19m}
      - alertname: LipnoTableDiffers
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, severity: critical}
            exp_annotations:
              summary: "a found rows that differ from the log: run lipno lake verify"
              runbook: docs/operate/troubleshoot.md#the-lake
  - interval: 1m
    input_series:
      - {series: 'lipno_connections_refused_total{job="lipno", instance="a"}', values: 0x19 1+1x40}
    alert_rule_test:
      - {alertname: LipnoConnectionsRefused, eval_time: 19m}
      - alertname: LipnoConnectionsRefused
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, severity: warning}
            exp_annotations:
              summary: "a is at a limit on connections"
              runbook: docs/operate/monitor.md#metrics-and-alerts
  - interval: 1m
    input_series:
      - {series: 'lipno_troubles{job="lipno", instance="a", kind="scheduled"}', values: 0x19 1x40}
    alert_rule_test:
      - {alertname: LipnoSqlFails, eval_time: 19m}
      - alertname: LipnoSqlFails
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, severity: warning}
            exp_annotations:
              summary: "a serves no SQL, or a scheduled table keeps failing"
              runbook: docs/use/sql.md#operate
  - interval: 1m
    input_series:
      - {series: 'lipno_tls_expiry_seconds{job="lipno", instance="a", listener="SSL"}', values: 700000x19 600000x40}
    alert_rule_test:
      - {alertname: LipnoCertificateExpires, eval_time: 19m}
      - alertname: LipnoCertificateExpires
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, listener: SSL, severity: warning}
            exp_annotations:
              summary: "The certificate of SSL on a expires within a week"
              runbook: docs/operate/monitor.md#metrics-and-alerts
  - interval: 1m
    input_series:
      - {series: 'lipno_troubles{job="lipno", instance="a", kind="writes"}', values: 0x19 1x40}
    alert_rule_test:
      - {alertname: LipnoWritesStandStill, eval_time: 19m}
      - alertname: LipnoWritesStandStill
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, kind: writes, severity: critical}
            exp_annotations:
              summary: "Partitions that a leads acknowledge nothing"
              runbook: docs/operate/troubleshoot.md#writes-stand-still
  - interval: 1m
    input_series:
      - {series: 'lipno_troubles{job="lipno", instance="a", kind="link"}', values: 0x19 1x40}
    alert_rule_test:
      - {alertname: LipnoLinkFails, eval_time: 19m}
      - alertname: LipnoLinkFails
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, kind: link, severity: warning}
            exp_annotations:
              summary: "a cannot exchange records with another live broker"
              runbook: docs/operate/troubleshoot.md#two-brokers-cannot-reach-each-other
  - interval: 1m
    input_series:
      - {series: 'lipno_troubles{job="lipno", instance="a", kind="coordinator"}', values: 0x19 1x40}
    alert_rule_test:
      - {alertname: LipnoCoordinatorFails, eval_time: 19m}
      - alertname: LipnoCoordinatorFails
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, kind: coordinator, severity: critical}
            exp_annotations:
              summary: "Groups or transactions cannot be loaded on a"
              runbook: docs/operate/troubleshoot.md#other-messages
  - interval: 1m
    input_series:
      - {series: 'lipno_troubles{job="lipno", instance="a", kind="table"}', values: 0x19 1x40}
    alert_rule_test:
      - {alertname: LipnoTableStandsStill, eval_time: 19m}
      - alertname: LipnoTableStandsStill
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, kind: table, severity: warning}
            exp_annotations:
              summary: "Tables get no rows from a, or lack files"
              runbook: docs/operate/troubleshoot.md#the-lake
  - interval: 1m
    input_series:
      - {series: 'lipno_troubles{job="lipno", instance="a", kind="damage"}', values: 0x19 1x40}
    alert_rule_test:
      - {alertname: LipnoLogDamaged, eval_time: 19m}
      - alertname: LipnoLogDamaged
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, kind: damage, severity: critical}
            exp_annotations:
              summary: "Logs on a are damaged and not healed"
              runbook: docs/operate/troubleshoot.md#a-log-is-damaged
  - interval: 1m
    input_series:
      - {series: 'lipno_log_damage_total{job="lipno", instance="a", remedy="mended"}', values: 0x19 1x40}
    alert_rule_test:
      - {alertname: LipnoDiskDamagesLogs, eval_time: 19m}
      - alertname: LipnoDiskDamagesLogs
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, severity: warning}
            exp_annotations:
              summary: "a has found damage in its logs: check its disks"
              runbook: docs/operate/troubleshoot.md#a-log-is-damaged
  - interval: 1h
    input_series:
      - {series: 'lipno_log_damage_total{job="lipno", instance="a", remedy="mended"}', values: 1x60}
    alert_rule_test:
      - alertname: LipnoDiskDamagesLogs
        eval_time: 2h
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, severity: warning}
            exp_annotations:
              summary: "a has found damage in its logs: check its disks"
              runbook: docs/operate/troubleshoot.md#a-log-is-damaged
      - {alertname: LipnoDiskDamagesLogs, eval_time: 26h}
  - interval: 1m
    input_series:
      - {series: 'lipno_troubles{job="lipno", instance="a", kind="hanging"}', values: 0x19 1x40}
    alert_rule_test:
      - {alertname: LipnoTransactionHangs, eval_time: 19m}
      - alertname: LipnoTransactionHangs
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, kind: hanging, severity: critical}
            exp_annotations:
              summary: "Transactions on a hold up consumers and tables, and nobody ends them"
              runbook: docs/operate/troubleshoot.md#a-transaction-hangs
  - interval: 1m
    input_series:
      - {series: 'lipno_troubles{job="lipno", instance="a", kind="pace"}', values: 0x19 1x40}
    alert_rule_test:
      - {alertname: LipnoBrokerSlow, eval_time: 19m}
      - alertname: LipnoBrokerSlow
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, kind: pace, severity: warning}
            exp_annotations:
              summary: "a is much slower than the other brokers, and has stepped aside"
              runbook: docs/operate/troubleshoot.md#a-broker-is-much-slower-than-the-others
  - interval: 1m
    input_series:
      - {series: 'lipno_cold_read_wait_seconds{job="lipno", instance="a"}', values: 0x19 60+60x40}
      - {series: 'lipno_save_age_seconds{job="lipno", instance="a"}', values: 50x19 60+60x40}
    alert_rule_test:
      - {alertname: LipnoColdReadsFail, eval_time: 19m}
      - {alertname: LipnoSavesFail, eval_time: 19m}
      - alertname: LipnoColdReadsFail
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, severity: critical}
            exp_annotations:
              summary: "a cannot read or prove old records in a table"
              runbook: docs/operate/troubleshoot.md#cold-topics-and-saves
      - alertname: LipnoSavesFail
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: lipno, severity: critical}
            exp_annotations:
              summary: "The cluster is not saved in its lake: nothing is released, and a restore would lose more"
              runbook: docs/operate/troubleshoot.md#cold-topics-and-saves
  - interval: 1m
    input_series:
      - {series: 'lipno_lake_arranging_stalled_tables{job="lipno", instance="a"}', values: 0x19 1x70}
    alert_rule_test:
      - {alertname: LipnoArrangingStalled, eval_time: 70m}
      - alertname: LipnoArrangingStalled
        eval_time: 85m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, severity: warning}
            exp_annotations:
              summary: "a cannot partition or sort a table"
              runbook: docs/operate/troubleshoot.md#the-lake
  - interval: 1m
    input_series:
      - {series: 'lipno_import_failing{job="lipno", instance="a", import="away"}', values: 0x19 1x40}
      - {series: 'lipno_import_files{job="lipno", instance="a", import="away", state="refused"}', values: 0x60}
      - {series: 'lipno_import_failing{job="lipno", instance="a", import="bad"}', values: 0x60}
      - {series: 'lipno_import_files{job="lipno", instance="a", import="bad", state="refused"}', values: 0x19 2x40}
      - {series: 'lipno_import_failing{job="lipno", instance="a", import="sound"}', values: 0x19 1x5 0x35}
      - {series: 'lipno_import_files{job="lipno", instance="a", import="sound", state="loaded"}', values: 1+1x60}
    alert_rule_test:
      - {alertname: LipnoImportFails, eval_time: 25m}
      - alertname: LipnoImportFails
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: lipno, import: away, severity: warning}
            exp_annotations:
              summary: "The import away stands still, or has refused a file: run lipno import status"
              runbook: docs/operate/troubleshoot.md#imports
          - exp_labels: {job: lipno, import: bad, severity: warning}
            exp_annotations:
              summary: "The import bad stands still, or has refused a file: run lipno import status"
              runbook: docs/operate/troubleshoot.md#imports
  - interval: 1m
    input_series:
      - {series: 'lipno_mirror_failing{job="lipno", instance="a", mirror="old", topic="stopped"}', values: 0x19 1x60}
      - {series: 'lipno_mirror_failing{job="lipno", instance="a", mirror="old", topic="sound"}', values: 0x19 1x2 0x58}
      - {series: 'lipno_mirror_lag_seconds{job="lipno", instance="a", mirror="old", topic="slow"}', values: 0x19 400x60}
      - {series: 'lipno_mirror_lag_seconds{job="lipno", instance="a", mirror="old", topic="sound"}', values: 0x19 400x9 0x50}
      - {series: 'lipno_mirror_paused{job="lipno", instance="a", mirror="forgotten", topic="slow"}', values: 0x19 1x60}
      - {series: 'lipno_mirror_paused{job="lipno", instance="a", mirror="old", topic="sound"}', values: 0x19 1x9 0x50}
      - {series: 'lipno_mirror_missed_offsets_total{job="lipno", instance="a", mirror="old", topic="slow"}', values: 0x49 7x30}
      - {series: 'lipno_mirror_missed_offsets_total{job="lipno", instance="a", mirror="old", topic="sound"}', values: 3x80}
    alert_rule_test:
      - {alertname: LipnoMirrorFails, eval_time: 22m}
      - {alertname: LipnoMirrorLags, eval_time: 45m}
      - {alertname: LipnoMirrorPaused, eval_time: 45m}
      - {alertname: LipnoMirrorMissedRecords, eval_time: 45m}
      - alertname: LipnoMirrorFails
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: lipno, mirror: old, topic: stopped, severity: warning}
            exp_annotations:
              summary: "The mirror old does not copy stopped: run lipno mirror status"
              runbook: docs/operate/troubleshoot.md#mirrors
      - alertname: LipnoMirrorLags
        eval_time: 55m
        exp_alerts:
          - exp_labels: {job: lipno, mirror: old, topic: slow, severity: warning}
            exp_annotations:
              summary: "The mirror old is over five minutes behind in slow"
              runbook: docs/operate/troubleshoot.md#mirrors
      - alertname: LipnoMirrorPaused
        eval_time: 55m
        exp_alerts:
          - exp_labels: {job: lipno, mirror: forgotten, severity: warning}
            exp_annotations:
              summary: "The mirror forgotten is still paused, while its source's retention goes on"
              runbook: docs/operate/troubleshoot.md#mirrors
      - alertname: LipnoMirrorMissedRecords
        eval_time: 55m
        exp_alerts:
          - exp_labels: {job: lipno, mirror: old, topic: slow, severity: critical}
            exp_annotations:
              summary: "The source of old has deleted records of slow before they were copied"
              runbook: docs/operate/troubleshoot.md#mirrors

  - name: erasures
    interval: 1m
    input_series:
      - {series: 'lipno_troubles{job="lipno", instance="a", kind="erasures"}', values: 0x9 1x30 0x50}
      - {series: 'lipno_troubles{job="lipno", instance="b", kind="erasures"}', values: 0x39 1x50}
    alert_rule_test:
      - {alertname: LipnoErasureNotDone, eval_time: 60m}
      - alertname: LipnoErasureNotDone
        eval_time: 75m
        exp_alerts:
          - exp_labels: {job: lipno, severity: warning}
            exp_annotations:
              summary: "An erasure is not done after an hour: run lipno erase --list"
              runbook: docs/operate/erase.md#when-it-is-not-done

  - name: share groups and the issuer of tokens
    interval: 1m
    input_series:
      - {series: 'lipno_troubles{job="lipno", instance="a", kind="share_groups"}', values: 0x19 1x60}
      - {series: 'lipno_troubles{job="lipno", instance="a", kind="issuer"}', values: 0x19 1x60}
      - {series: 'lipno_share_missed_offsets_total{job="lipno", instance="a"}', values: 0x19 7x60}
      - {series: 'lipno_dead_letters_dropped_total{job="lipno", instance="a"}', values: 0x19 1x60}
      - {series: 'lipno_dead_letters_dropped_total{job="lipno", instance="b"}', values: 0x19 1x60}
    alert_rule_test:
      - {alertname: LipnoShareGroupStandsStill, eval_time: 21m}
      - {alertname: LipnoShareGroupLosesRecords, eval_time: 15m}
      - {alertname: LipnoIssuerAway, eval_time: 25m}
      - alertname: LipnoShareGroupStandsStill
        eval_time: 25m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, kind: share_groups, severity: warning}
            exp_annotations:
              summary: "A share group on a cannot store its state or write its dead letters"
              runbook: docs/operate/troubleshoot.md#other-messages
      - alertname: LipnoShareGroupLosesRecords
        eval_time: 25m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, severity: critical}
            exp_annotations:
              summary: "A share group has lost records or dead letters; the log of a names it"
              runbook: docs/operate/troubleshoot.md#other-messages
          - exp_labels: {job: lipno, instance: b, severity: critical}
            exp_annotations:
              summary: "A share group has lost records or dead letters; the log of b names it"
              runbook: docs/operate/troubleshoot.md#other-messages
      - alertname: LipnoIssuerAway
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: lipno, instance: a, kind: issuer, severity: warning}
            exp_annotations:
              summary: "a cannot read the keys of the issuer of tokens"
              runbook: docs/operate/identity-provider.md#when-tokens-end-and-keys-change
