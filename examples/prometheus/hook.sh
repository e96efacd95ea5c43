#!/bin/sh
# Makes Prometheus scrape the targets that hash to the shards on standard input. Each shard is a job of its own, because
# a reload interrupts the scrapes of a job that has changed. The hash cannot use `instance`, which is set only after
# relabelling. The path and the parameter tell apart targets that share an address, as behind an exporter.
set -eu
echo scrape_configs: >"$DIR/next.yml"
while read -r shard _; do cat <<END; done >>"$DIR/next.yml"
  - job_name: shard-$shard
    scrape_interval: 3s
    params: {server: [$DROVER_WORKER]}
    http_sd_configs: [{url: "http://127.0.0.1:$TARGETS_PORT/targets"}]
    relabel_configs:
      - {action: hashmod, target_label: shard, modulus: $DROVER_SHARDS,
         source_labels: [__address__, __metrics_path__, __param_target]}
      - {action: keep, source_labels: [shard], regex: "$shard"}
END
mv "$DIR/next.yml" "$DIR/prometheus.yml"
# A server that refuses the connection (7) scrapes nothing, and reads the file when it starts.
curl -fs -X POST "$SERVER/-/reload" || [ $? = 7 ]
