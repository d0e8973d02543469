{{- define "sallyport.exposure" -}}
{{ include "sallyport.optional" (pick . "type" "externalTrafficPolicy" "loadBalancerClass" "loadBalancerSourceRanges") }}
{{- end -}}

{{- $service := .Values.service -}}
{{- /* A cloud that refuses affinity stops updating the load balancer, and reports that only in the Service's events. */ -}}
{{- $affinity := $service.sessionAffinity | default (eq $service.type "LoadBalancer" | ternary "None" "ClientIP") -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "sallyport.metadata" (list . "") | nindent 2 }}
  annotations: {{- toYaml $service.annotations | nindent 4 }}
spec:
  {{- include "sallyport.exposure" $service | nindent 2 }}
  sessionAffinity: {{ $affinity }}
  selector: {{- include "sallyport.selector" . | nindent 4 }}
  ports:
    - {name: https, port: {{ $service.port }}, targetPort: https, protocol: TCP}
    {{- if eq $service.udp "shared" }}
    - {name: http3, port: {{ $service.port }}, targetPort: http3, protocol: UDP}
    {{- end }}
{{- if eq $service.udp "separate" }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "sallyport.metadata" (list . "-udp") | nindent 2 }}
  annotations: {{- toYaml $service.udpAnnotations | nindent 4 }}
spec:
  {{- include "sallyport.exposure" $service | nindent 2 }}
  sessionAffinity: {{ $affinity }}
  selector: {{- include "sallyport.selector" . | nindent 4 }}
  ports:
    - {name: http3, port: {{ $service.port }}, targetPort: http3, protocol: UDP}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "sallyport.metadata" (list . "-admin") | nindent 2 }}
  annotations: {{- toYaml .Values.admin.service.annotations | nindent 4 }}
spec:
  {{- include "sallyport.exposure" .Values.admin.service | nindent 2 }}
  # A node without a quorum or with a full disk is unready, but must still accept revocations and repairs.
  publishNotReadyAddresses: true
  selector:
    {{- include "sallyport.selector" . | nindent 4 }}
    app.kubernetes.io/component: voter
  ports:
    - {name: https, port: {{ .Values.admin.service.port }}, targetPort: {{ ternary "https" "admin" .Values.admin.public }}, protocol: TCP}
{{- range list "voter" "edge" }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "sallyport.metadata" (list $ (print "-" .)) | nindent 2 }}
    app.kubernetes.io/component: {{ . }}
spec:
  clusterIP: None
  # Nodes must resolve each other's names before they can become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "sallyport.selector" $ | nindent 4 }}
    app.kubernetes.io/component: {{ . }}
  ports:
    - {name: cluster, port: 7443, targetPort: cluster, protocol: UDP}
    - {name: metrics, port: 9090, targetPort: metrics, protocol: TCP}
{{- end }}
