# Prometheus alert rules for Fieldmark nodes. Scrape /metrics on the API's port, in a job named "fieldmark".
# `fieldmark status` prints the cause of each condition, and docs/guides/operations.md has the runbook.
groups:
  - name: fieldmark
    rules:
      - alert: FieldmarkDown
        expr: up{job="fieldmark"} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the node does not respond"
      - alert: FieldmarkNoPeers
        expr: fieldmark_node_peers == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the node has no peers"
      - alert: FieldmarkWindowAborted
        expr: delta(fieldmark_node_windows{state="aborted"}[1h]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a window that the node operates or aggregates was aborted"
      - alert: FieldmarkUnreconciled
        expr: fieldmark_node_condition{condition="unreconciled"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the store was restored or rolled back, so the node sends no reports"
      - alert: FieldmarkClock
        expr: fieldmark_node_condition{condition="clock"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: this machine's clock may be wrong"
      - alert: FieldmarkDisk
        expr: fieldmark_node_condition{condition="disk"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the data directory's disk is nearly full"
      - alert: FieldmarkBackup
        expr: fieldmark_node_condition{condition="backup"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the node has no recent backup"
      - alert: FieldmarkBudget
        expr: fieldmark_node_condition{condition="budget"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a privacy budget is nearly spent"
      - alert: FieldmarkConsentWaiting
        expr: fieldmark_node_condition{condition="consent-waiting"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a consent waits for its owner's decision"
      - alert: FieldmarkWindowSkipped
        expr: fieldmark_node_condition{condition="window-skipped"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the node skipped the latest window of a series"
      - alert: FieldmarkWindowRefused
        expr: fieldmark_node_condition{condition="window-refused"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the leader refused the latest report to a series"
      - alert: FieldmarkWindowFailed
        expr: fieldmark_node_condition{condition="window-failed"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the latest report to a series was not counted"
      - alert: FieldmarkCampaignWaiting
        expr: fieldmark_node_condition{condition="campaign-waiting"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a campaign waits for companies"
      - alert: FieldmarkWindowEmpty
        expr: fieldmark_node_condition{condition="window-empty"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the latest report to a series had no labelled records"
      - alert: FieldmarkDatasetStale
        expr: fieldmark_node_condition{condition="dataset-stale"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a followed dataset could not be refreshed"
      - alert: FieldmarkTrustedAlone
        expr: fieldmark_node_condition{condition="trusted-alone"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: trusted aggregators are unconfirmed, and count as one set"
      - alert: FieldmarkRestrictedExposed
        expr: fieldmark_node_condition{condition="restricted-exposed"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a restricted release serves its categories or its sample"
      - alert: FieldmarkPersonsUnprotected
        expr: fieldmark_node_condition{condition="persons-unprotected"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a dataset names persons, but its budget covers single rows"
      - alert: FieldmarkSeriesRetired
        expr: fieldmark_node_condition{condition="series-retired"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a series is retired, and gets no further report"
      - alert: FieldmarkAggregatorGone
        expr: fieldmark_node_condition{condition="aggregator-gone"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: an aggregator of a series is revoked, removed or unreachable"
      - alert: FieldmarkCheckFailed
        expr: fieldmark_node_condition{condition="check-failed"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a health check failed, so other conditions may go unnoticed"
