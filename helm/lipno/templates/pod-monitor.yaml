{{- if .Values.podMonitor.enabled -}}
{{- $name := include "lipno.name" . -}}
{{- $brokers := list . "broker" -}}
{{- if .Values.login.secret }}
# The Prometheus Operator takes even a user's name only from a Secret.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-monitor-user
  labels: {{- include "lipno.labels" $brokers | nindent 4 }}
data:
  name: {{ b64enc .Values.podMonitor.user }}
---
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels: {{ merge (include "lipno.labels" $brokers | fromYaml) (.Values.podMonitor.labels | default dict) | toJson }}
spec:
  # The example's alerts look for the job "lipno".
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{- include "lipno.selector" $brokers | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      path: /metrics
      scheme: {{ include "lipno.scheme" . }}
      {{- with .Values.tls.secret }}
      tlsConfig:
        ca: { secret: { name: {{ quote . }}, key: ca.crt } }
        # Pods are scraped at their addresses, which no certificate has.
        serverName: {{ include "lipno.host" $ }}
      {{- end }}
      {{- with .Values.login.secret }}
      basicAuth:
        username: { name: {{ $name }}-monitor-user, key: name }
        password: { name: {{ quote . }}, key: {{ quote $.Values.podMonitor.user }} }
      {{- end }}
{{- end }}
