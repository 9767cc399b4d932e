# promtool test rules alerts_week_test.yml
# Apart from alerts_test.yml, because evaluating every minute of a week is slow.
rule_files: [alerts.yml]
evaluation_interval: 1h

tests:
  - name: an upgrade that is not finalized fires after a week
    interval: 1h
    input_series:
      - series: tidemark_cluster_level{job="tidemark", instance="a"}
        values: 10x170
      - series: tidemark_cluster_level_supported{job="tidemark", instance="a"}
        values: 11x170
      - series: tidemark_cluster_level{job="tidemark-finalized", instance="b"}
        values: 10x10 11x160
      - series: tidemark_cluster_level_supported{job="tidemark-finalized", instance="b"}
        values: 11x170
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6d23h
        exp_samples: []
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 7d1h
        exp_samples:
          - { labels: '{alertname="TidemarkUpgradeNotFinalized", job="tidemark"}', value: 1 }
