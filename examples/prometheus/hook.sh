#!/bin/sh
# Makes Prometheus scrape the targets that hash to the shards on standard input.
set -eu
cat >"$DIR/next.yml" <<END
scrape_configs:
  - job_name: example
    scrape_interval: 3s
    params: {server: [$DROVER_WORKER]}
    http_sd_configs: [{url: "http://127.0.0.1:$TARGETS_PORT/targets"}]
    relabel_configs:
      - {action: hashmod, source_labels: [instance], modulus: $((DROVER_SHARDS + !DROVER_SHARDS)), target_label: shard}
      - {action: keep, source_labels: [shard], regex: "$(cut -d' ' -f1 | paste -sd'|' -)"}
END
mv "$DIR/next.yml" "$DIR/prometheus.yml"
# A server that refuses the connection (7) scrapes nothing, and reads the file when it starts.
curl -fs -X POST "$SERVER/-/reload" || [ $? = 7 ]
