{{/* Takes the root and a component. */}}
{{- define "lipno.podMetadata" -}}
labels:
  {{- merge (include "lipno.selector" . | fromYaml) ((first .).Values.podLabels | default dict) | toYaml | nindent 2 }}
annotations:
  {{- with (first .).Values.podAnnotations }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{- define "lipno.pod" -}}
automountServiceAccountToken: false
# A Service that is called lipno would set LIPNO_* variables, which are configs.
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "lipno.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* Takes a volume's name and a Secret's. It is never mounted by subPath, which would keep renewed certificates out. */}}
{{- define "lipno.secretVolume" -}}
- name: {{ first . }}
  secret: { secretName: {{ last . | quote }}, defaultMode: 0440 }
{{- end }}

{{/* The configs are in the pod, not in a ConfigMap: a bad one must not reach a broker that restarts before its turn. */}}
{{- define "lipno.configAnnotation" -}}
lipno/config: |
  {{- include "lipno.configs" . | indent 2 }}
{{- end }}

{{- define "lipno.configVolume" -}}
- name: config
  downwardAPI:
    items: [{ path: lipno.toml, fieldRef: { fieldPath: "metadata.annotations['lipno/config']" } }]
{{- end }}

{{- define "lipno.clusterSecret" -}}
{{- with .Values.cluster.secret }}
- name: LIPNO_CLUSTER_SECRET
  valueFrom: { secretKeyRef: { name: {{ quote . }}, key: secret } }
{{- end }}
{{- end }}

{{- define "lipno.lakeKeys" -}}
{{- with .Values.lake.secret }}
envFrom:
  - secretRef: { name: {{ quote . }} }
{{- end }}
{{- end }}

{{/* What brokers, a restore and lipno-sql all need: a folder to write to, the certificates, and the lake. */}}
{{- define "lipno.sharedMounts" -}}
- { name: tmp, mountPath: /tmp }
{{- if .Values.tls.secret }}
- { name: tls, mountPath: /etc/lipno/tls, readOnly: true }
{{- end }}
{{- if .Values.lake.claim }}
- { name: lake, mountPath: /lake }
{{- end }}
{{- end }}

{{- define "lipno.sharedVolumes" -}}
- { name: tmp, emptyDir: {} }
{{- with .Values.tls.secret }}
{{ include "lipno.secretVolume" (list "tls" .) }}
{{- end }}
{{- with .Values.lake.claim }}
- name: lake
  persistentVolumeClaim: { claimName: {{ quote . }} }
{{- end }}
{{- end }}

{{/* What brokers and a restore share, beside their ids. */}}
{{- define "lipno.brokerContainer" -}}
{{ include "lipno.container" . }}
{{- include "lipno.lakeKeys" . }}
resources: {{ toJson .Values.resources }}
volumeMounts:
  - { name: data, mountPath: /var/lib/lipno }
  - { name: config, mountPath: /etc/lipno/config, readOnly: true }
  {{- include "lipno.sharedMounts" . | nindent 2 }}
env:
  - { name: LIPNO_CONFIG, value: /etc/lipno/config/lipno.toml }
  {{- include "lipno.clusterSecret" . | indent 2 }}
  {{- range .Values.env }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{- define "lipno.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.storage.className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: { storage: {{ quote .Values.storage.size }} }
{{- end }}

{{/*
A container that runs one `lipno` command against the cluster. Takes `root`, `args`, and `volumes`: the names of those that it
mounts in /etc/lipno, beside `tls`.
*/}}
{{- define "lipno.commandContainer" -}}
{{- $root := .root -}}
{{- $volumes := .volumes -}}
{{- /* With a data folder named, the command logs in by the cluster's secret. */ -}}
{{- $args := concat .args (list "--data-dir" "/var/lib/lipno") -}}
{{- $args = concat $args (list "--http" (printf "%s://%s:8181" (include "lipno.scheme" $root) (include "lipno.host" $root))) -}}
{{- if $root.Values.tls.secret -}}
{{- $volumes = append $volumes "tls" -}}
{{- $args = concat $args (list "--ca-file" "/etc/lipno/tls/ca.crt") -}}
{{- end -}}
- name: lipno
  {{- include "lipno.container" $root | nindent 2 }}
  args: {{ toJson $args }}
  resources:
    requests: { cpu: 50m, memory: 64Mi }
    limits: { memory: 512Mi }
  env:
    {{- range include "lipno.clusterSecret" $root | fromYamlArray }}
    {{- $_ := set .valueFrom.secretKeyRef "optional" (not (empty $.isEarly)) }}
    - {{ toJson . }}
    {{- end }}
  volumeMounts:
    {{- range $volumes | uniq | sortAlpha }}
    - { name: {{ . }}, mountPath: /etc/lipno/{{ . }}, readOnly: true }
    {{- end }}
{{- end }}

{{/*
The spec of a pod with such a container. Its `volumes` are their sources by their names. With `isEarly` it also starts without
the Secrets, because Argo CD runs a hook for upgrades before its first sync, too.
*/}}
{{- define "lipno.commandPod" -}}
{{- $volumes := .volumes | default dict -}}
{{ include "lipno.pod" .root }}
restartPolicy: Never
containers:
  {{- include "lipno.commandContainer" (dict "root" .root "args" .args "volumes" (keys $volumes) "isEarly" .isEarly) | nindent 2 }}
volumes:
  {{- range $name, $source := $volumes }}
  - {{ merge (dict "name" $name) $source | toJson }}
  {{- end }}
  {{- with .root.Values.tls.secret }}
  - name: tls
    secret: { secretName: {{ quote . }}, optional: {{ not (empty $.isEarly) }}, items: [{ key: ca.crt, path: ca.crt }] }
  {{- end }}
{{- end }}
