rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
- name: two nodes that do well
  interval: 1m
  input_series:
  - {series: 'up{job="sallyport", instance="a"}', values: 1x20}
  - {series: 'up{job="sallyport", instance="b"}', values: 1x20}
  - {series: 'sallyport_raft_leader{instance="a"}', values: 1x20}
  - {series: 'sallyport_raft_leader{instance="b"}', values: 0x20}
  - {series: 'sallyport_health_condition{instance="a", kind="credential", subject="crm", state="ok"}', values: 1x90}
  - {series: 'sallyport_health_condition{instance="a", kind="upstream", subject="crm", state="unknown"}', values: 1x90}
  alert_rule_test:
  - {eval_time: 15m, alertname: SallyportNoMetrics}
  - {eval_time: 15m, alertname: SallyportNodeDown}
  - {eval_time: 15m, alertname: SallyportNoLeader}
  - {eval_time: 80m, alertname: SallyportConditionFailing}
  - {eval_time: 80m, alertname: SallyportConditionWarning}
  - {eval_time: 80m, alertname: SallyportConditionUnknown}

- name: the only node goes down after five minutes
  interval: 1m
  input_series:
  - {series: 'up{job="sallyport", instance="a"}', values: 1x4 0x20}
  - {series: 'sallyport_raft_leader{instance="a"}', values: 1x4 stale}
  alert_rule_test:
  - {eval_time: 4m, alertname: SallyportNoMetrics}
  - eval_time: 10m
    alertname: SallyportNoMetrics
    exp_alerts:
    - exp_labels: {severity: critical}
      exp_annotations:
        summary: No node reports metrics
        description: All nodes are down, or none of them is scraped.
  - eval_time: 10m
    alertname: SallyportNodeDown
    exp_alerts:
    - exp_labels: {severity: warning, job: sallyport, instance: a}
      exp_annotations: {summary: Node a does not answer Prometheus}
  - eval_time: 10m
    alertname: SallyportNoLeader
    exp_alerts: &no_leader
    - exp_labels: {severity: critical}
      exp_annotations:
        summary: The cluster has no leader
        description: Nodes refuse calls once --max-staleness has passed. Nothing can be changed or refreshed. `sallyport node list` shows which voters are missing.

- name: no node leads
  interval: 1m
  input_series:
  - {series: 'sallyport_raft_leader{instance="a"}', values: 0x20}
  alert_rule_test:
  - {eval_time: 10m, alertname: SallyportNoMetrics}
  - eval_time: 10m
    alertname: SallyportNoLeader
    exp_alerts: *no_leader

- name: a credential fails for a while, a certificate is about to expire, a job never reports and a disk is full
  interval: 1m
  input_series:
  - {series: 'sallyport_health_condition{instance="a", kind="credential", subject="crm", state="failing"}', values: 1x20 stale}
  - {series: 'sallyport_health_condition{instance="b", kind="credential", subject="crm", state="failing"}', values: 1x20 stale}
  - {series: 'sallyport_health_condition{instance="a", kind="certificate", subject="clients", state="warning"}', values: 1x90}
  - {series: 'sallyport_health_condition{instance="a", kind="job", subject="purge", state="unknown"}', values: 1x90}
  - {series: 'sallyport_health_condition{instance="a", kind="disk", state="failing"}', values: 1x90}
  alert_rule_test:
  - eval_time: 15m
    alertname: SallyportConditionFailing
    exp_alerts:
    - exp_labels: {severity: critical, kind: credential, subject: crm}
      exp_annotations:
        summary: 'credential crm is failing (nodes: 2)'
        description: '`sallyport doctor` shows the cause and the remedy.'
  - {eval_time: 25m, alertname: SallyportConditionFailing}
  - eval_time: 20m
    alertname: SallyportConditionWarning
    exp_alerts:
    - exp_labels: {severity: warning, kind: certificate, subject: clients}
      exp_annotations:
        summary: 'certificate clients needs attention (nodes: 1)'
        description: '`sallyport doctor` shows the cause and the remedy.'
  - eval_time: 80m
    alertname: SallyportConditionUnknown
    exp_alerts:
    - exp_labels: {severity: info, kind: job, subject: purge}
      exp_annotations: {summary: The state of job purge is unknown, description: '`sallyport doctor` shows why.'}
  - eval_time: 1m
    alertname: SallyportDiskLow
    exp_alerts:
    - exp_labels: {severity: critical, instance: a, kind: disk, state: failing}
      exp_annotations:
        summary: The disk of node a is nearly full
        description: Calls are refused, since they cannot be recorded. Free space, or shorten --audit-retention.

- name: only the nodes of two regions cannot reach a server
  interval: 1m
  input_series:
  - {series: 'target_info{instance="a", cloud_region="hq"}', values: 1x20}
  - {series: 'target_info{instance="b", cloud_region="oslo"}', values: 1x20}
  - {series: 'target_info{instance="c", cloud_region="lima"}', values: 1x20}
  - {series: 'sallyport_health_condition{instance="a", kind="upstream", subject="crm", state="ok"}', values: 1x20}
  - {series: 'sallyport_health_condition{instance="b", kind="upstream", subject="crm", state="failing"}', values: 1x20}
  - {series: 'sallyport_health_condition{instance="c", kind="upstream", subject="crm", state="failing"}', values: 1x20}
  alert_rule_test:
  - eval_time: 15m
    alertname: SallyportConditionFailing
    exp_alerts:
    - exp_labels: {severity: critical, kind: upstream, subject: crm}
      exp_annotations:
        summary: 'upstream crm is failing (nodes: 2)'
        description: 'Affected regions: lima oslo. `sallyport doctor` shows the cause and the remedy.'

- name: one node sheds load for ten minutes, and another only once
  interval: 1m
  input_series:
  - {series: 'sallyport_memory_budget_shed_total{instance="a", reason="refused"}', values: 0+50x10 500x20}
  - {series: 'sallyport_memory_budget_shed_total{instance="b", reason="refused"}', values: 0 50x30}
  alert_rule_test:
  - eval_time: 8m
    alertname: SallyportShedsLoad
    exp_alerts:
    - exp_labels: {severity: warning, instance: a}
      exp_annotations:
        summary: Node a refuses calls for lack of memory
        description: '`sallyport doctor` names the heaviest servers and agents. Repair a server that hangs, set limits.atOnce, or add memory.'
  - {eval_time: 15m, alertname: SallyportShedsLoad}

- name: backups are overdue until one is saved, which a node that is cut off does not learn
  interval: 1m
  input_series:
  - {series: 'sallyport_backup_overdue{job="sallyport", instance="a"}', values: 1x20 0x10}
  - {series: 'sallyport_backup_overdue{job="sallyport", instance="b"}', values: 1x30}
  alert_rule_test:
  - eval_time: 18m
    alertname: SallyportBackupOverdue
    exp_alerts:
    - exp_labels: {severity: warning, job: sallyport}
      exp_annotations:
        summary: Users' accounts have had no backup for two days
        description: 'Read the log of the backup timer or CronJob, and run `sallyport backup save`.'
  - {eval_time: 25m, alertname: SallyportBackupOverdue}

- name: a risk and a silent node outlast a change of the leader, and then end
  interval: 1m
  input_series:
  - {series: 'sallyport_raft_leader{job="sallyport", instance="a"}', values: 1x8 0x30}
  - {series: 'sallyport_raft_leader{job="sallyport", instance="b"}', values: 0x8 1x30}
  - {series: 'sallyport_risks{job="sallyport", instance="a", kind="expiry"}', values: 2x8 stale}
  - {series: 'sallyport_risks{job="sallyport", instance="b", kind="expiry"}', values: _x10 2x10 0x15}
  - {series: 'sallyport_risks{job="sallyport", instance="b", kind="guard"}', values: _x10 0x25}
  - {series: 'sallyport_unexamined_nodes{job="sallyport", instance="a"}', values: 1x8 stale}
  - {series: 'sallyport_unexamined_nodes{job="sallyport", instance="b"}', values: _x10 1x10 0x15}
  alert_rule_test:
  - eval_time: 17m
    alertname: SallyportRisk
    exp_alerts:
    - exp_labels: {severity: warning, job: sallyport, kind: expiry}
      exp_annotations:
        summary: 'Risks of the kind expiry: 2'
        description: '`sallyport doctor` shows each risk and its remedy.'
  - eval_time: 17m
    alertname: SallyportNodeUnexamined
    exp_alerts:
    - exp_labels: {severity: warning, job: sallyport}
      exp_annotations:
        summary: 'Nodes whose conditions or disk forecast are unknown: 1'
        description: '`sallyport doctor --all` names the nodes.'
  - {eval_time: 30m, alertname: SallyportRisk}
  - {eval_time: 30m, alertname: SallyportRisksUnknown}
  - {eval_time: 30m, alertname: SallyportNodeUnexamined}

- name: the leader stops counting risks
  interval: 1m
  input_series:
  - {series: 'sallyport_raft_leader{job="sallyport", instance="a"}', values: 1x30}
  - {series: 'sallyport_risks{job="sallyport", instance="a", kind="expiry"}', values: 0x4 stale}
  alert_rule_test:
  - {eval_time: 15m, alertname: SallyportRisksUnknown}
  - eval_time: 25m
    alertname: SallyportRisksUnknown
    exp_alerts:
    - exp_labels: {severity: warning, job: sallyport}
      exp_annotations:
        summary: The leader does not report risks
        description: 'Run `sallyport doctor`, and look for the job "count risks".'
