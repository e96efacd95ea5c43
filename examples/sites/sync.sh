#!/bin/sh
# Keeps the list of sites equal to the table. A pipe from psql would hide its failure, and pass on a part of the rows.
export PGCONNECT_TIMEOUT=5
query="SELECT json_build_object('name', name, 'data', port) FROM sites"
while :; do
	if rows=$(psql -XAtc "$query" "$DATABASE_URL"); then
		printf '%s\n' "$rows" | "${DROVER:-../../bin/drover}" shard sync site - |
			grep -v ' 0 created, 0 changed, 0 deleted'
	else
		echo "psql has failed, so the list stays as it is"
	fi
	sleep 2
done
