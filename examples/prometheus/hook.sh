#!/bin/sh
# Makes Prometheus scrape the targets that hash to the shards on standard input. Each shard is a job of its own, because
# a reload interrupts the scrapes of a job that has changed.
set -eu
echo scrape_configs: >"$DIR/next.yml"
while read -r shard _; do cat <<END; done >>"$DIR/next.yml"
  - job_name: shard-$shard
    scrape_interval: 3s
    params: {server: [$DROVER_WORKER]}
    http_sd_configs: [{url: "http://127.0.0.1:$TARGETS_PORT/targets"}]
    relabel_configs:
      - {action: hashmod, source_labels: [instance], modulus: $DROVER_SHARDS, target_label: shard}
      - {action: keep, source_labels: [shard], regex: "$shard"}
END
mv "$DIR/next.yml" "$DIR/prometheus.yml"
# A server that refuses the connection (7) scrapes nothing, and reads the file when it starts.
curl -fs -X POST "$SERVER/-/reload" || [ $? = 7 ]
