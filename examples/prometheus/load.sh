#!/bin/sh
# Prints the samples of each shard's last scrapes, as in "7 samples 1200".
set -eu
sums=$(promtool query instant "http://$SERVER" 'sum by (shard) (scrape_samples_scraped)')
echo "$sums" | sed -n 's/^{shard="\(.*\)"} => \(.*\) @.*/\1 samples \2/p'
# Lines add up. This makes a shard without targets idle, and not unknown.
awk '{ print $1, "samples", 0 }'
