{{- if .Values.restore.enabled -}}
{{- $name := include "lipno.name" . -}}
{{- $args := concat (list "restore") (ternary (list "--yes") list .Values.restore.confirm) (.Values.restore.flags | default list) -}}
# The first broker's claim, which the StatefulSet takes over. It must outlast the upgrade that ends the restore.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-0
  labels: {{- include "lipno.selector" (list . "broker") | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec: {{- include "lipno.claim" . | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "lipno.restoreJob" . }}
  labels: {{- include "lipno.labels" (list . "restore") | nindent 4 }}
spec:
  backoffLimit: 0
  template:
    metadata: {{- include "lipno.podMetadata" (list . "restore") | nindent 6 }}
        {{- include "lipno.configAnnotation" . | nindent 8 }}
    spec:
      {{- include "lipno.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      # The volume may be made where this pod runs.
      affinity: {{ toJson .Values.affinity }}
      containers:
        - name: lipno
          args: {{ toJson $args }}
          {{- include "lipno.brokerContainer" . | nindent 10 }}
            - { name: LIPNO_NODE_ID, value: "0" }
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: data-{{ $name }}-0 }
        {{- include "lipno.configVolume" . | nindent 8 }}
        {{- include "lipno.sharedVolumes" . | nindent 8 }}
{{- end }}
