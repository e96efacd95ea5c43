#!/bin/sh
# Keeps the list of sites equal to the table. If psql fails, the array is not whole, and the list stays as it is.
export PGCONNECT_TIMEOUT=5
query="SELECT coalesce(json_agg(json_build_object('name', name, 'data', port)), '[]') FROM sites"
while :; do
	psql -XAtc "$query" "$DATABASE_URL" | "${DROVER:-../../bin/drover}" shard sync site - |
		grep -v ' 0 created, 0 changed, 0 deleted'
	sleep 2
done
