{{/* The spec of a node's pod. Takes a list of the root context and the role. */}}
{{- define "sallyport.podSpec" -}}
{{- $root := first . -}}
{{- $role := last . -}}
{{- $own := get $root.Values (print $role "s") -}}
{{- $name := include "sallyport.name" $root -}}
serviceAccountName: {{ $name }}-{{ $role }}
automountServiceAccountToken: false
# Service links would set SALLYPORT_* variables, which the node would read as settings.
enableServiceLinks: false
# Calls drain for up to 30 seconds after the preStop hook.
terminationGracePeriodSeconds: 75
securityContext: {{- toYaml $root.Values.podSecurityContext | nindent 2 }}
{{- with $root.Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with include "sallyport.optional" (pick $own "nodeSelector" "affinity" "tolerations" "priorityClassName") }}
{{- nindent 0 . }}
{{- end }}
topologySpreadConstraints:
  {{- range $key, $when := dict "topology.kubernetes.io/zone" $own.spread.zones "kubernetes.io/hostname" $own.spread.hosts }}
  {{- if $when }}
  - topologyKey: {{ $key }}
    maxSkew: 1
    whenUnsatisfiable: {{ $when }}
    labelSelector:
      matchLabels:
        {{- include "sallyport.selector" $root | nindent 8 }}
        app.kubernetes.io/component: {{ $role }}
  {{- end }}
  {{- end }}
containers:
  - name: sallyport
    image: {{ include "sallyport.image" $root | quote }}
    imagePullPolicy: {{ $root.Values.image.pullPolicy }}
    args:
      - node
      - start
      {{- $flags := include "sallyport.flags" (list $root $role) | fromYaml }}
      {{- range $flag, $value := mergeOverwrite $flags $root.Values.settings $own.settings }}
      {{- /* Helm reads numbers as floats, and would print large ones with an exponent. */}}
      - {{ printf "--%s=%v" $flag (ternary (int64 $value) $value (kindIs "float64" $value)) | quote }}
      {{- end }}
    env:
      - name: POD_NAME
        valueFrom: {fieldRef: {fieldPath: metadata.name}}
      {{- if $root.Values.extraCAConfigMap }}
      - name: SSL_CERT_DIR
        value: /etc/ssl/certs:/etc/sallyport/extra-ca
      {{- end }}
      {{- /* Server-side apply refuses a name that appears twice, so a later variable replaces an earlier one. */}}
      {{- $vaultToken := ternary "token" "vault-token" (empty $root.Values.vaultAudience) | print "/var/run/secrets/sallyport/" }}
      {{- $env := list (dict "name" "VAULT_KUBERNETES_TOKEN_FILE" "value" $vaultToken) }}
      {{- $env = concat $env ($root.Values.extraEnv | default list) ($own.extraEnv | default list) }}
      {{- $last := dict }}
      {{- range $i, $variable := $env }}{{ $_ := set $last $variable.name $i }}{{ end }}
      {{- range $i, $variable := $env }}
      {{- if eq $i (get $last $variable.name) }}{{ toYaml (list $variable) | nindent 6 }}{{ end }}
      {{- end }}
    ports:
      - {name: https, containerPort: 8443, protocol: TCP}
      - {name: http3, containerPort: 8443, protocol: UDP}
      {{- if not $root.Values.admin.public }}
      - {name: admin, containerPort: 8444, protocol: TCP}
      {{- end }}
      - {name: cluster, containerPort: 7443, protocol: UDP}
      - {name: gossip-tcp, containerPort: 7444, protocol: TCP}
      - {name: gossip-udp, containerPort: 7444, protocol: UDP}
      - {name: metrics, containerPort: 9090, protocol: TCP}
    # Allow 15 minutes: a node does not respond until it has joined. There is no liveness probe, as a restart cannot restore a quorum.
    startupProbe:
      httpGet: {path: /healthz, port: metrics}
      periodSeconds: 3
      timeoutSeconds: 3
      failureThreshold: 300
    # With ?vote, rolling updates and evictions wait until a new voter counts toward the quorum.
    readinessProbe:
      httpGet: {path: "/readyz?vote", port: metrics}
      periodSeconds: 3
      timeoutSeconds: 3
      failureThreshold: 2
    lifecycle:
      # Wait, so that Services stop routing to the node before it stops accepting connections. A busy kube-proxy needs over 5 s.
      preStop:
        sleep: {seconds: 15}
    terminationMessagePolicy: FallbackToLogsOnError
    resources: {{- toYaml $own.resources | nindent 6 }}
    securityContext: {{- toYaml $root.Values.securityContext | nindent 6 }}
    volumeMounts:
      - {name: data, mountPath: /var/lib/sallyport}
      - {name: kubernetes, mountPath: /var/run/secrets/sallyport, readOnly: true}
      {{- if $own.keySecret }}
      - {name: key, mountPath: /etc/sallyport/key, readOnly: true}
      {{- end }}
      {{- if $root.Values.tls.secret }}
      - {name: tls, mountPath: /etc/sallyport/tls, readOnly: true}
      {{- end }}
      {{- if $root.Values.extraCAConfigMap }}
      - {name: extra-ca, mountPath: /etc/sallyport/extra-ca, readOnly: true}
      {{- end }}
      {{- with $root.Values.extraVolumeMounts }}{{ toYaml . | nindent 6 }}{{ end }}
volumes:
  - name: kubernetes
    projected:
      sources:
        - serviceAccountToken: {path: token, expirationSeconds: 3600}
        # The separate audience keeps a voter from using this token at the Kubernetes API server.
        - serviceAccountToken:
            path: join-token
            audience: sallyport/{{ $root.Release.Namespace }}/{{ $name }}
            expirationSeconds: 600
        {{- with $root.Values.vaultAudience }}
        - serviceAccountToken: {path: vault-token, audience: {{ quote . }}, expirationSeconds: 600}
        {{- end }}
        - configMap:
            name: kube-root-ca.crt
            items: [{key: ca.crt, path: ca.crt}]
        - downwardAPI:
            items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
  {{- with $own.keySecret }}
  - name: key
    secret:
      secretName: {{ quote . }}
      defaultMode: 0440
      items: [{key: node.key, path: node.key}]
  {{- end }}
  {{- with $root.Values.tls.secret }}
  - name: tls
    secret: {secretName: {{ quote . }}, defaultMode: 0440}
  {{- end }}
  {{- with $root.Values.extraCAConfigMap }}
  - name: extra-ca
    configMap: {name: {{ quote . }}}
  {{- end }}
  {{- with $root.Values.extraVolumes }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end -}}
