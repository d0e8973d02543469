{{/* Changes whenever the voters' pod template does. Each pod carries it, which tells an upgrade whether it will replace that pod. */}}
{{- define "sallyport.voterChecksum" -}}
{{- $spec := include "sallyport.podSpec" (list . "voter") | fromYaml -}}
{{- list $spec (.Values.voters.podLabels | default dict) (.Values.voters.podAnnotations | default dict) | toJson | sha256sum -}}
{{- end -}}

{{/* Writes "true" if a pod is ready. A pod that is being deleted does not count, although Kubernetes calls it ready until it stops. */}}
{{- define "sallyport.isReady" -}}
{{- if not (.metadata).deletionTimestamp -}}
  {{- range (.status).conditions }}{{ if and (eq .type "Ready") (eq .status "True") }}true{{ end }}{{ end -}}
{{- end -}}
{{- end -}}

{{/*
Writes "true" unless the operator has switched the check off. The override names a revision, because --reuse-values would carry a plain
switch into every later upgrade. That flag also supplies the defaults of the previous chart, so both values may be missing.
*/}}
{{- define "sallyport.checksMajority" -}}
{{- $check := .Values.majorityCheck | default dict -}}
{{- if and (dig "enabled" true $check) (ne (int $check.skipRevision) .Release.Revision) }}true{{ end -}}
{{- end -}}

{{/*
Fails if the upgrade would stop a ready voter that the majority needs.

A StatefulSet whose pods start in parallel replaces them from the highest number down, even while a lower one is unready, and it ignores
disruption budgets. The check is a template and not a hook, so that a refusal creates no revision that Helm could then roll back, and
needs no pod in a cluster that may be unable to start one. Without an API server, as in `helm template`, it finds no pod and passes.
*/}}
{{- define "sallyport.requireMajority" -}}
{{- $name := print (include "sallyport.name" .) "-voter" -}}
{{- $namespace := .Release.Namespace -}}
{{- $checksum := include "sallyport.voterChecksum" . -}}
{{- $strategy := .Values.voters.updateStrategy | default dict -}}
{{- $wanted := int .Values.voters.replicas -}}
{{- /* The pods run without a StatefulSet while their volumes are being enlarged. */ -}}
{{- $members := lookup "apps/v1" "StatefulSet" $namespace $name | dig "spec" "replicas" $wanted | int -}}

{{- $unready := list -}}
{{- $dropped := list -}}
{{- $restarts := false -}}
{{- range $number := until $members -}}
  {{- $podName := printf "%s-%d" $name $number -}}
  {{- $pod := lookup "v1" "Pod" $namespace $podName -}}
  {{- $outdated := ne (dig "metadata" "annotations" "checksum/pod" "" $pod) $checksum -}}
  {{- $heldBack := or (eq (get $strategy "type") "OnDelete") (lt $number (int ($strategy.rollingUpdate).partition)) -}}
  {{- if not (include "sallyport.isReady" $pod) -}}
    {{- $unready = append $unready $podName -}}
  {{- else if ge $number $wanted -}}
    {{- $dropped = append $dropped $podName -}}
  {{- else if and $outdated (not $heldBack) -}}
    {{- $restarts = true -}}
  {{- end -}}
{{- end -}}

{{- $left := sub $members (add (len $unready) (len $dropped) (ternary 1 0 $restarts)) -}}
{{- $majority := add1 (div $members 2) -}}
{{- /* Restarting a healthy cluster always passes: with one or two voters, there is no safer moment to wait for. */ -}}
{{- $avoidable := or $dropped (and $restarts $unready) -}}
{{- if and $avoidable (lt $left $majority) -}}
  {{- $lines := list (printf "this upgrade could leave %d of %d voters ready, and calls need %d." $left $members $majority) -}}
  {{- with $unready -}}
    {{- $lines = append $lines (printf "Not ready: %s. Wait for a running upgrade to finish, or repair the cause:" (join ", " .)) -}}
    {{- $lines = append $lines (printf "  kubectl -n %s describe pod %s" $namespace (join " " .)) -}}
  {{- end -}}
  {{- with $dropped -}}
    {{- $lines = append $lines (printf "Remove %s from the cluster before you lower voters.replicas:" (join ", " .)) -}}
    {{- $lines = append $lines "  see \"Upgrade and scale\" in docs/operate/kubernetes.md" -}}
  {{- end -}}
  {{- $lines = append $lines "Nothing was changed. If this upgrade is the repair and you accept an outage, skip the check once:" -}}
  {{- $lines = append $lines (printf "  --set majorityCheck.skipRevision=%d" .Release.Revision) -}}
  {{- fail (join "\n" $lines) -}}
{{- end -}}
{{- end -}}
