{{/* The brokers' lipno.toml. Values are written as JSON, because Helm would print 604800000 as 6.048e+08. */}}
{{- define "lipno.configs" -}}
{{- $v := .Values -}}
{{- $name := include "lipno.name" . -}}
{{- $pod := printf "%s-${env:LIPNO_NODE_ID}.%s" $name (include "lipno.domain" .) -}}
{{- $protocol := include "lipno.protocol" . -}}

{{- $listeners := list "INSIDE://:9092" -}}
{{- $advertised := list (printf "INSIDE://%s:9092" $pod) -}}
{{- $protocols := list (printf "INSIDE:%s" $protocol) -}}
{{- $defaults := dict -}}
{{- with $v.outside.host -}}
{{- $listeners = append $listeners "OUTSIDE://:9094" -}}
{{- $advertised = append $advertised (printf "OUTSIDE://%s:%d" (replace "{index}" "${env:LIPNO_NODE_ID}" .) (int $v.outside.port)) -}}
{{- $protocols = append $protocols (printf "OUTSIDE:%s" $protocol) -}}
{{- /* Behind a load balancer, all clients have the addresses of a few nodes. */ -}}
{{- $_ := set $defaults "max.connections.per.ip" 1000000 -}}
{{- end -}}

{{- $own := dict
  "listeners" (join "," $listeners)
  "advertised.listeners" (join "," $advertised)
  "listener.security.protocol.map" (join "," $protocols)
  "http.listeners" (printf "%s://0.0.0.0:8181" (include "lipno.scheme" .))
  "peer.listener" "0.0.0.0:9192"
  "advertised.peer.listener" (printf "%s:9192" $pod)
  "cluster.removed.idle" true
-}}
{{- $_ := set $defaults "http.login.required" (not (empty $v.login.secret)) -}}

{{- /* Always the first three, so that scaling restarts nobody. Further brokers join through them. */ -}}
{{- if gt (int $v.replicas) 1 -}}
{{- $voters := list -}}
{{- range until 3 -}}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9192" . $name . (include "lipno.domain" $)) -}}
{{- end -}}
{{- $_ := set $own "controller.quorum.voters" (join "," $voters) -}}
{{- end -}}

{{- if $v.lake.url -}}
{{- $_ := set $own "lake.url" $v.lake.url -}}
{{- else if $v.lake.claim -}}
{{- $_ := merge $own (dict "lake.url" "/lake" "lake.shared" true) -}}
{{- end -}}
{{- if and (hasKey $own "lake.url") $v.cluster.secret -}}
{{- $_ := set $defaults "lake.saves" true -}}
{{- end -}}

{{- if $v.tls.secret -}}
{{- $_ := set $own "ssl.keystore.location" "/etc/lipno/tls/tls.key,/etc/lipno/tls/tls.crt" -}}
{{- $_ := set $defaults "ssl.truststore.location" "/etc/lipno/tls/ca.crt" -}}
{{- if not $v.sql.replicas -}}
{{- $_ := set $defaults "sql.listeners" "0.0.0.0:5433" -}}
{{- end -}}
{{- end -}}

{{- if $v.login.secret -}}
{{- $superUsers := list -}}
{{- range include "lipno.superUsers" . | fromJsonArray -}}
{{- $superUsers = append $superUsers (printf "User:%s" .) -}}
{{- end -}}
{{- $_ := set $defaults "super.users" (join ";" $superUsers) -}}
{{- end -}}

{{- $placed := list "node.id" "data.dir" "log.dirs" "log.dir" "metadata.log.dir" "lake.url" "lake.shared" -}}
{{- $placed = concat $placed (list "controller.quorum.voters" "cluster.join" "cluster.secret" "cluster.secret.file") -}}
{{- range $key, $value := $v.configs -}}
{{- if or (hasKey $own $key) (has $key $placed) -}}
{{- fail (printf "configs has %s, which the chart sets: take it out, and see values.yaml for its value" $key) -}}
{{- end -}}
{{- $_ := set $defaults $key $value -}}
{{- end -}}
{{- range $key, $value := $own -}}
{{- $_ := set $defaults $key $value -}}
{{- end -}}

{{- range $key, $value := $defaults }}
{{ toJson $key }} = {{ toJson $value }}
{{- end }}
{{- end }}

{{- define "lipno.superUsers" -}}
{{ concat .Values.login.superUsers (ternary (list .Values.sql.user) list (gt (int .Values.sql.replicas) 0)) | uniq | toJson }}
{{- end }}

{{/* The file for `lipno apply`, as JSON: that of the values, with the users of `login`. */}}
{{- define "lipno.applied" -}}
{{- $file := deepCopy (.Values.apply.file | default dict) -}}
{{- if .Values.login.secret -}}
{{- $names := concat (.Values.login.users | default list) (include "lipno.superUsers" . | fromJsonArray) -}}
{{- if .Values.podMonitor.enabled -}}
{{- $names = append $names .Values.podMonitor.user -}}
{{- $right := dict "allow-principal" (printf "User:%s" .Values.podMonitor.user) "operation" "Describe" "cluster" true -}}
{{- $_ := set $file "acls" (append ($file.acls | default list) $right) -}}
{{- end -}}
{{- $users := $file.users | default dict -}}
{{- range $names -}}
{{- $_ := set $users . (dict "password-file" (printf "/etc/lipno/passwords/%s" .)) -}}
{{- end -}}
{{- $_ := set $file "users" $users -}}
{{- end -}}
{{ toPrettyJson $file }}
{{- end }}
