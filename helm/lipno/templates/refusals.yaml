{{- /* Values that would make a cluster that loses records, or that cannot work. */ -}}
{{- $v := .Values -}}
{{- $hasSharedLake := or $v.lake.url $v.lake.claim -}}
{{- $makeSecret := "Make one with `kubectl create secret generic lipno-cluster --from-literal=secret=$(openssl rand -hex 32)`, and set cluster.secret=lipno-cluster" -}}

{{- if eq (int $v.replicas) 2 -}}
{{- fail "two brokers survive no failure: set replicas to 1, or to 3 or more" -}}
{{- end -}}
{{- if and (gt (int $v.replicas) 1) (not $hasSharedLake) -}}
{{- fail "with several brokers the tables would lie in one pod's volume: set lake.url to a bucket, or lake.claim to a shared volume, at the install" -}}
{{- end -}}
{{- if and $v.lake.url $v.lake.claim -}}
{{- fail "set only one of lake.url and lake.claim" -}}
{{- end -}}
{{- if and (gt (int $v.replicas) 1) (not $v.cluster.secret) -}}
{{- fail (printf "several brokers need the same secret. %s" $makeSecret) -}}
{{- end -}}
{{- if and (or $v.login.secret $v.apply.file) (not $v.cluster.secret) -}}
{{- fail (printf "the Job for login and apply logs in by the cluster's secret. %s" $makeSecret) -}}
{{- end -}}
{{- if and $v.login.users (not $v.login.secret) -}}
{{- fail "login.users needs login.secret, which has their passwords. Without it, nobody has to log in" -}}
{{- end -}}
{{- if and $v.outside.host (gt (int $v.replicas) 1) (not (contains "{index}" $v.outside.host)) -}}
{{- fail "each broker needs a name of its own: put {index} into outside.host" -}}
{{- end -}}
{{- if and $v.outside.host (not $v.outside.insecure) (not (and $v.tls.secret $v.login.secret)) -}}
{{- fail "the outside listener would be open to all: set tls.secret and login.secret, or outside.insecure=true" -}}
{{- end -}}
{{- if and $v.sql.replicas (not (and $v.tls.secret $hasSharedLake)) -}}
{{- fail "sql.replicas needs tls.secret, and lake.url or lake.claim" -}}
{{- end -}}
{{- if and $v.restore.enabled (not (and $hasSharedLake $v.cluster.secret)) -}}
{{- fail "a restore needs the old cluster's lake.url or lake.claim, and its cluster.secret" -}}
{{- end -}}
{{- if and $v.restore.confirm (not $v.restore.enabled) -}}
{{- fail "restore.confirm needs restore.enabled. After a restore, set both to false" -}}
{{- end -}}
{{- if and $v.outside.loadBalancerSourceRanges (ne $v.outside.serviceType "LoadBalancer") -}}
{{- fail "outside.loadBalancerSourceRanges needs the serviceType LoadBalancer" -}}
{{- end -}}
{{- with regexFind ":-?[0-9]{16,}[,}]" (toJson (list $v.configs $v.apply.file)) -}}
{{- fail (printf "Helm rounds a number as large as %s: put it in quotes" (trimAll ":,}" .)) -}}
{{- end -}}
{{- with regexFind `(lake\.mode|cluster\.rebalance)":false` (toJson (list $v.configs $v.apply.file)) -}}
{{- fail (printf `Helm turns a bare off into false: write %s: "off"` (trimSuffix `":false` .)) -}}
{{- end -}}

{{- /* Changes of a release that runs. The lookups only refuse, and never change what is rendered. */ -}}
{{- $name := include "lipno.name" . -}}
{{- $before := dig "metadata" "annotations" dict (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) -}}
{{- if hasKey $before "lipno/restore" -}}
  {{- $job := dict -}}
  {{- with get $before "lipno/restore" -}}
  {{- $job = lookup "batch/v1" "Job" $.Release.Namespace . -}}
  {{- end -}}
  {{- if not (or $v.restore.enabled (dig "status" "succeeded" 0 $job)) -}}
  {{- fail "the restore is not complete, so the brokers would begin an empty cluster: set restore.confirm=true, and wait for its Job" -}}
  {{- end -}}
{{- else if hasKey $before "lipno/lake" -}}
  {{- if ne (get $before "lipno/lake") (include "lipno.lake" .) -}}
  {{- fail (printf "the tables are in %s, and would get no more rows in %s. Are your values missing? To move them, restore a copy of the lake into a new release" (get $before "lipno/lake") (include "lipno.lake" .)) -}}
  {{- end -}}
  {{- if and (eq (get $before "lipno/login") "true") (not $v.login.secret) (not (hasKey $v.configs "authorizer.class.name")) -}}
  {{- fail "without login.secret the ACLs would deny every client. Are your values missing? To open the cluster to all, set authorizer.class.name to \"\" in configs" -}}
  {{- end -}}
{{- end -}}
