#!/bin/sh
# Runs the program after -- once for each shard of this worker. It gets SIGTERM when its shard must stop.
cost='while read -r shard _; do echo "$shard cost $((shard % 3 ? 100 : 500))"; done' # Report what the work costs.
exec "${DROVER:-drover}" worker run __NAME__ --load "$cost" -- sh -c '
	echo "shard $DROVER_SHARD starts with epoch $DROVER_EPOCH"
	while sleep 1; do
		: # Do the work here, and let your store reject a lower epoch than it has seen.
	done'
