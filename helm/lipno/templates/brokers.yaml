{{- $name := include "lipno.name" . -}}
{{- $brokers := list . "broker" -}}
{{- $scheme := include "lipno.scheme" . | upper -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- include "lipno.labels" $brokers | nindent 4 }}
  annotations: {{ toJson .Values.serviceAccount.annotations }}
automountServiceAccountToken: false
{{- if gt (int .Values.replicas) 1 }}
---
# A broker is ready only when it has caught up, so this also keeps a drain from stopping the next one too early.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "lipno.labels" $brokers | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "lipno.selector" $brokers | nindent 6 }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "lipno.labels" $brokers | nindent 4 }}
  # For refusals.yaml at the next upgrade.
  annotations:
    lipno/lake: {{ include "lipno.lake" . | quote }}
    lipno/login: {{ not (empty .Values.login.secret) | quote }}
    {{- if .Values.restore.enabled }}
    lipno/restore: {{ ternary (include "lipno.restoreJob" .) "" .Values.restore.confirm | quote }}
    {{- end }}
spec:
  serviceName: {{ $name }}-brokers
  replicas: {{ include "lipno.brokers" . }}
  # The first pod would wait for the others for ever.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "lipno.selector" $brokers | nindent 6 }}
  template:
    metadata:
      {{- include "lipno.podMetadata" $brokers | nindent 6 }}
        {{- include "lipno.configAnnotation" . | nindent 8 }}
    spec:
      {{- include "lipno.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: 60
      {{- /* Not a second constraint below: the scheduler ignores them all on a node that lacks the label of one. */}}
      {{- $host := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "lipno.selector" $brokers | fromYaml)) }}
      {{- $affinity := deepCopy (.Values.affinity | default dict) }}
      {{- $apart := $affinity.podAntiAffinity | default dict }}
      {{- $preferred := "preferredDuringSchedulingIgnoredDuringExecution" }}
      {{- $_ := set $apart $preferred (append (get $apart $preferred | default list) (dict "weight" 100 "podAffinityTerm" $host)) }}
      affinity: {{ set $affinity "podAntiAffinity" $apart | toJson }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "lipno.selector" $brokers | nindent 14 }}
      containers:
        - name: lipno
          {{- include "lipno.brokerContainer" . | nindent 10 }}
            - name: LIPNO_NODE_ID
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
          ports:
            - { name: kafka, containerPort: 9092 }
            - { name: outside, containerPort: 9094 }
            - { name: http, containerPort: 8181 }
            - { name: peer, containerPort: 9192 }
            - { name: sql, containerPort: 5433 }
          # After a crash the broker reads what was appended last before it answers: 10 minutes for it.
          startupProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 5
            timeoutSeconds: 5
      volumes:
        {{- include "lipno.configVolume" . | nindent 8 }}
        {{- include "lipno.sharedVolumes" . | nindent 8 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec: {{- include "lipno.claim" . | nindent 8 }}
