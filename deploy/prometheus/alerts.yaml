# Alerts for Prometheus. They expect every node's /metrics (--ops-listen) to be scraped, by a job that has "sallyport" in its name.
# `promtool test rules alerts_test.yaml` checks them.
groups:
- name: sallyport
  rules:
  - alert: SallyportNoMetrics
    expr: absent(sallyport_raft_leader)
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: No node reports metrics
      description: All nodes are down, or none of them is scraped.
  - alert: SallyportNodeDown
    expr: up{job=~".*sallyport.*"} == 0
    for: 2m
    labels: {severity: warning}
    annotations:
      summary: Node {{ $labels.instance }} does not answer Prometheus
  - alert: SallyportNoLeader
    expr: (sum(sallyport_raft_leader) or vector(0)) < 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: The cluster has no leader
      description: Nodes refuse calls once --max-staleness has passed. Nothing can be changed or refreshed. `sallyport node list` shows which voters are missing.
  - alert: SallyportStale
    expr: sallyport_health_condition{kind="freshness", state="failing"}
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: Node {{ $labels.instance }} cannot prove that its state is fresh
      description: The node refuses calls. Check that it can reach a majority of the voters, and that its clock is correct.
  - alert: SallyportDiskLow
    expr: sallyport_health_condition{kind="disk", state="failing"}
    labels: {severity: critical}
    annotations:
      summary: The disk of node {{ $labels.instance }} is nearly full
      description: Calls are refused, since they cannot be recorded. Free space, or shorten --audit-retention.
  # The next three cover every background job and outside dependency, including those that a later version adds.
  - alert: SallyportConditionFailing
    expr: count by (kind, subject) (sallyport_health_condition{state="failing", kind!~"freshness|disk"})
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: '{{ $labels.kind }} {{ $labels.subject }} is failing (nodes: {{ $value }})'
      # The regions are in the text and not in a label, so that an outage in all regions is one alert.
      description: >-
        {{ $nodes := printf "sallyport_health_condition{state='failing', kind=%q, subject=%q}" $labels.kind $labels.subject -}}
        {{ with printf "count by (cloud_region) (target_info and on (job, instance) %s)" $nodes | query | sortByLabel "cloud_region" -}}
        Affected regions:{{ range . }} {{ .Labels.cloud_region }}{{ end }}. {{ end -}}
        `sallyport doctor` shows the cause and the remedy.
  - alert: SallyportConditionWarning
    expr: count by (kind, subject) (sallyport_health_condition{state="warning"})
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.kind }} {{ $labels.subject }} needs attention (nodes: {{ $value }})'
      description: '`sallyport doctor` shows the cause and the remedy.'
  - alert: SallyportConditionUnknown # the excluded kinds are unknown whenever they are not used
    expr: |
      count by (kind, subject) (
        sallyport_health_condition{state="unknown",
          kind!~"upstream|check|credential|token_endpoint|identity_provider|audit_export|telemetry|approval_webhook|event_webhook"})
    for: 1h
    labels: {severity: info}
    annotations:
      summary: The state of {{ $labels.kind }} {{ $labels.subject }} is unknown
      description: '`sallyport doctor` shows why.'
  # Only the leader exports the next metrics. They cover every kind of risk, including those that a later version adds.
  - alert: SallyportRisk
    # The range bridges a change of the leader, which would otherwise restart the wait.
    expr: max by (job, kind) (max_over_time(sallyport_risks[2m])) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: 'Risks of the kind {{ $labels.kind }}: {{ $value }}'
      description: '`sallyport doctor` shows each risk and its remedy.'
  - alert: SallyportRisksUnknown
    expr: max by (job) (sallyport_raft_leader) == 1 unless count by (job) (sallyport_risks)
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: The leader does not report risks
      description: 'Run `sallyport doctor`, and look for the job "count risks".'
  - alert: SallyportNodeUnexamined
    expr: max by (job) (max_over_time(sallyport_unexamined_nodes[2m])) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: 'Nodes whose conditions or disk forecast are unknown: {{ $value }}'
      description: '`sallyport doctor --all` names the nodes.'
  - alert: SallyportShedsLoad
    expr: sum by (instance) (rate(sallyport_memory_budget_shed_total[2m])) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Node {{ $labels.instance }} refuses calls for lack of memory
      description: '`sallyport doctor` names the heaviest servers and agents. Repair a server that hangs, set limits.atOnce, or add memory.'
  - alert: SallyportBackupOverdue
    # A node that is cut off does not learn of backups, so all nodes must agree.
    expr: min by (job) (sallyport_backup_overdue) == 1
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: Users' accounts have had no backup for two days
      description: 'Read the log of the backup timer or CronJob, and run `sallyport backup save`.'
  - alert: SallyportToolsChanged
    expr: max(sallyport_tools_changed) > 0
    labels: {severity: warning}
    annotations:
      summary: Servers have {{ $value }} changed or new tools that are not approved
      description: 'Review the changes with `sallyport tool list`, and accept them with `sallyport tool approve`.'
  - alert: SallyportCallsFail
    # Idle editors' streams, lists and pings neither raise nor dilute the share. A forwarded call counts at the node that serves it.
    expr: |
      sum(rate(mcp_server_operation_duration_seconds_count{job=~".*sallyport.*",
        mcp_method_name=~"tools/call|prompts/get|resources/read", error_type=~"upstream_error|stale"}[5m]))
      / sum(rate(mcp_server_operation_duration_seconds_count{job=~".*sallyport.*",
        mcp_method_name=~"tools/call|prompts/get|resources/read", error_type!="forwarded"}[5m])) > 0.05
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: '{{ $value | humanizePercentage }} of all calls fail'
