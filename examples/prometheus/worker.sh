#!/bin/sh
# Runs one Prometheus, and the worker that gives it targets. Usage: ./worker.sh w4
set -eu
export DROVER_WORKER="${1:-$DROVER_WORKER}" TARGETS_PORT="${TARGETS_PORT:-18100}"
export DIR="data-$DROVER_WORKER" SERVER="127.0.0.1:$((TARGETS_PORT + ${DROVER_WORKER#w}))"

mkdir -p "$DIR"
: >"$DIR/prometheus.yml"
prometheus --config.file="$DIR/prometheus.yml" --storage.tsdb.path="$DIR" --web.listen-address="$SERVER" \
	--web.enable-lifecycle --log.level=warn &
server=$!
echo "Prometheus has the PID $server, and is at http://$SERVER/targets"

"${DROVER:-../../bin/drover}" worker run scraper --hook --linger "${LINGER:-15s}" --load ./load.sh \
	--health 'curl -fs "$SERVER/-/ready"' -- ./hook.sh &
worker=$!

# Prometheus scrapes until the worker has left.
trap 'kill "$worker"' TERM
trap : INT
while kill -0 "$worker" 2>/dev/null; do wait "$worker" || true; done
kill "$server" 2>/dev/null || true
wait
