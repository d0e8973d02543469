{{- $backup := .Values.backup }}
{{- if $backup.enabled }}
{{- $_ := required "backup needs voters.keySecret: no archive can be restored without the voters' key" .Values.voters.keySecret }}
{{- $privateCA := or (not .Values.tls.secret) .Values.tls.caKey }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "sallyport.metadata" (list . "-backup") | nindent 2 }}
spec:
  schedule: {{ quote $backup.schedule }}
  timeZone: {{ quote $backup.timeZone }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # Retry, because the admin Service also routes to voters that are not ready.
      backoffLimit: 6
      # A job that hangs would block all later ones.
      activeDeadlineSeconds: 3600
      template:
        metadata:
          labels: {{- include "sallyport.backupSelector" . | nindent 12 }}
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext: {{- toYaml .Values.podSecurityContext | nindent 12 }}
          {{- with .Values.image.pullSecrets }}
          imagePullSecrets: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with include "sallyport.optional" (pick $backup "nodeSelector" "tolerations") }}
          {{- nindent 10 . }}
          {{- end }}
          containers:
            - name: backup
              image: {{ include "sallyport.image" . | quote }}
              imagePullPolicy: {{ .Values.image.pullPolicy }}
              args:
                - backup
                - save
                - {{ print "/backup/" $backup.fileName (ternary "" ".age" (empty $backup.ageRecipients)) | quote }}
                - --addr={{ include "sallyport.adminURL" . }}
                - --token-file=/etc/sallyport/token/token
                {{- with and (contains "$(" $backup.fileName) $backup.keep }}
                - --keep={{ int . }}
                {{- end }}
                {{- range $backup.ageRecipients }}
                - --age-recipient={{ . }}
                {{- end }}
              env:
                - name: JOB_NAME
                  valueFrom: {fieldRef: {fieldPath: "metadata.labels['batch.kubernetes.io/job-name']"}}
                {{- if $privateCA }}
                - name: SALLYPORT_CACERT
                  value: /etc/sallyport/ca/ca.pem
                {{- end }}
              terminationMessagePolicy: FallbackToLogsOnError
              resources: {{- toYaml $backup.resources | nindent 16 }}
              securityContext: {{- toYaml .Values.securityContext | nindent 16 }}
              volumeMounts:
                - {name: backup, mountPath: /backup}
                - {name: token, mountPath: /etc/sallyport/token, readOnly: true}
                {{- if $privateCA }}
                - {name: ca, mountPath: /etc/sallyport/ca, readOnly: true}
                {{- end }}
          volumes:
            - name: backup
              persistentVolumeClaim:
                claimName: {{ required "backup.claim must name a PersistentVolumeClaim for the archives" $backup.claim | quote }}
            - name: token
              secret:
                secretName: {{ required "backup.tokenSecret must name a Secret with an admin token" $backup.tokenSecret | quote }}
                defaultMode: 0440
            {{- if not .Values.tls.secret }}
            - name: ca
              configMap: {name: {{ include "sallyport.name" . }}-ca}
            {{- else if .Values.tls.caKey }}
            - name: ca
              secret:
                secretName: {{ quote .Values.tls.secret }}
                items: [{key: {{ quote .Values.tls.caKey }}, path: ca.pem}]
            {{- end }}
{{- end }}
