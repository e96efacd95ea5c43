# Tests of the alerts about workers, for promtool test rules. Each lists all alerts that fire.
rule_files: [../drover-alerts.yml]
tests:
  - name: a worker dies
    interval: 1m
    input_series:
      - series: drover_worker_expiries_total{cluster="c", instance="a", type="poller"}
        values: 0x9 1x60
    promql_expr_test:
      - expr: &firing count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="DroverWorkersLost", severity="warning"}', value: 1}
      - expr: *firing
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="DroverWorkersLost", severity="warning"}', value: 1}
      - expr: *firing
        eval_time: 45m
        exp_samples: []

  - name: a shard kills its workers
    interval: 1m
    input_series:
      - series: drover_worker_quarantined_shards{cluster="c", instance="a", type="poller"}
        values: 0 1 0 1x20
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples: []
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="DroverShardQuarantined", severity="warning"}', value: 1}

  - name: a name is put that no worker may run
    interval: 1m
    input_series:
      - series: drover_shards_unallocated{cluster="c", instance="a", type="poller"}
        values: 1x20
      - series: drover_worker_unmatched_shards{cluster="c", instance="a", type="poller", cause="edit"}
        values: 1x20
      - series: drover_worker_unmatched_shards{cluster="c", instance="a", type="poller", cause="loss"}
        values: 0x20
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="DroverNameWithoutWorker", severity="warning"}', value: 1}

  - name: another shard has no owner too
    interval: 1m
    input_series:
      - series: drover_shards_unallocated{cluster="c", instance="a", type="poller"}
        values: 2x20
      - series: drover_worker_unmatched_shards{cluster="c", instance="a", type="poller", cause="edit"}
        values: 1x20
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="DroverNameWithoutWorker", severity="warning"}', value: 1}
          - {labels: '{alertname="DroverShardsWithoutOwner", severity="critical"}', value: 1}

  - name: a name loses the last worker that may run it
    interval: 1m
    input_series:
      - series: drover_shards_unallocated{cluster="c", instance="a", type="poller"}
        values: 1x20
      - series: drover_worker_unmatched_shards{cluster="c", instance="a", type="poller", cause="edit"}
        values: 0x20
      - series: drover_worker_unmatched_shards{cluster="c", instance="a", type="poller", cause="loss"}
        values: 1x20
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="DroverNameWithoutWorker", severity="warning"}', value: 1}
          - {labels: '{alertname="DroverShardsWithoutOwner", severity="critical"}', value: 1}

  - name: a shard of an entity type has no owner
    interval: 1m
    input_series:
      - series: drover_shards_unallocated{cluster="c", instance="a", type="poller"}
        values: 1x20
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="DroverShardsWithoutOwner", severity="critical"}', value: 1}

  - name: a preparation fails once, and later for good
    interval: 1m
    input_series:
      - series: drover_worker_stuck_preparations{cluster="c", instance="a", type="poller"}
        values: 1x7 0x5 1x20
    promql_expr_test:
      - expr: *firing
        eval_time: 7m
        exp_samples: []
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="DroverPreparationStuck", severity="warning"}', value: 1}

  - name: a shard does not start, and the leader changes
    interval: 1m
    input_series:
      - {series: 'drover_worker_unserved_shards{cluster="c", instance="a", type="poller"}', values: 1x3 stale}
      - {series: 'drover_worker_unserved_shards{cluster="c", instance="b", type="poller"}', values: _x4 1x5 0x9}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="DroverShardsNotServed", severity="critical"}', value: 1}
      - expr: *firing
        eval_time: 12m
        exp_samples: []

  - name: a worker reports no load
    interval: 1m
    input_series:
      - series: drover_load_report_failing{cluster="c", instance="a", type="poller"}
        values: 1x20
    promql_expr_test:
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="DroverLoadReportFailing", severity="warning"}', value: 1}

  - name: the leader changes, and the next one is scraped a minute later
    interval: 1m
    input_series:
      - {series: 'drover_worker_shards{cluster="c", instance="a", type="poller"}', values: &old 1x19 stale}
      - {series: 'drover_worker_shards{cluster="c", instance="b", type="poller"}', values: &new _x21 1x3 0x9}
      - {series: 'drover_workers_unhealthy{cluster="c", instance="a", type="poller"}', values: *old}
      - {series: 'drover_workers_unhealthy{cluster="c", instance="b", type="poller"}', values: *new}
      - {series: 'drover_worker_quarantined_shards{cluster="c", instance="a", type="poller"}', values: *old}
      - {series: 'drover_worker_quarantined_shards{cluster="c", instance="b", type="poller"}', values: *new}
      - series: drover_worker_unmatched_shards{cluster="c", instance="a", type="poller", cause="edit"}
        values: *old
      - series: drover_worker_unmatched_shards{cluster="c", instance="b", type="poller", cause="edit"}
        values: *new
      - {series: 'drover_worker_stuck_preparations{cluster="c", instance="a", type="poller"}', values: *old}
      - {series: 'drover_worker_stuck_preparations{cluster="c", instance="b", type="poller"}', values: *new}
      - {series: 'drover_load_report_failing{cluster="c", instance="a", type="poller"}', values: *old}
      - {series: 'drover_load_report_failing{cluster="c", instance="b", type="poller"}', values: *new}
    promql_expr_test:
      - expr: *firing
        eval_time: 21m
        exp_samples:
          - {labels: '{alertname="DroverWorkersUnhealthy", severity="warning"}', value: 1}
          - {labels: '{alertname="DroverShardQuarantined", severity="warning"}', value: 1}
          - {labels: '{alertname="DroverNameWithoutWorker", severity="warning"}', value: 1}
          - {labels: '{alertname="DroverPreparationStuck", severity="warning"}', value: 1}
          - {labels: '{alertname="DroverLoadReportFailing", severity="warning"}', value: 1}
      - expr: *firing
        eval_time: 25m
        exp_samples: []
