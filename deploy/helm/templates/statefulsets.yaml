{{- $name := include "sallyport.name" . }}
{{- if and .Values.edges.keySecret (eq .Values.edges.keySecret .Values.voters.keySecret) }}
{{- fail "edges.keySecret must differ from voters.keySecret: the voters' key opens every backup" }}
{{- end }}
{{- if and .Release.IsUpgrade (include "sallyport.checksMajority" .) }}
{{- include "sallyport.requireMajority" . }}
{{- end }}
{{- range $role, $own := dict "voter" .Values.voters "edge" .Values.edges }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "sallyport.metadata" (list $ (print "-" $role)) | nindent 2 }}
spec:
  {{- if not ($own.autoscaling).enabled }}
  replicas: {{ $own.replicas }}
  {{- end }}
  serviceName: {{ $name }}-{{ $role }}
  # Start the pods together, because no voter becomes ready without a quorum.
  podManagementPolicy: Parallel
  updateStrategy: {{- toYaml $own.updateStrategy | nindent 4 }}
  persistentVolumeClaimRetentionPolicy: {{- toYaml $own.storage.retention | nindent 4 }}
  selector:
    matchLabels:
      {{- include "sallyport.selector" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $role }}
  template:
    metadata:
      labels:
        {{- include "sallyport.selector" $ | nindent 8 }}
        app.kubernetes.io/component: {{ $role }}
        {{- with $own.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- $annotations := $own.podAnnotations | default dict }}
      {{- if eq $role "voter" }}
      {{- $annotations = merge (dict "checksum/pod" (include "sallyport.voterChecksum" $)) $annotations }}
      {{- end }}
      {{- with $annotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec: {{- include "sallyport.podSpec" (list $ $role) | nindent 6 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $own.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote $own.storage.size }}}
{{- end }}
