#!/usr/bin/env bash
# count-statements.sh counts the statements of Drover that one replicated write executes on three nodes, and fails at
# 1 % above the figures below. The loads are those of TestWriteCost. Coverage counters include the start of the nodes,
# so it subtracts a short run from a long one. Scheduling changes that difference by about 0.3 %, so it takes the mean
# of several runs. If a change needs more, or saves some, update the figures.
set -euo pipefail
cd "$(dirname "$0")/../node"

figures='add=4720 keyed-add=5290 replace=16200 merge=8550'
short=4 long=104 callers=64 runs=5

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
go test -vet=off -c -covermode=count -coverpkg=../... -o "$dir/node.test" .

# statements LOAD ROUNDS prints the statements of a whole run.
statements() {
  if ! "$dir/node.test" -test.run "^TestWriteCost\$/^$1\$" -cost.rounds "$2" -test.coverprofile "$dir/profile" \
    >"$dir/log" 2>&1; then
    cat "$dir/log" >&2
    return 1
  fi
  awk 'NR > 1 { sum += $2 * $3 } END { printf "%.0f\n", sum }' "$dir/profile"
}

status=0
for entry in $figures; do
  load=${entry%=*} figure=${entry#*=}
  total=0
  for ((run = 0; run < runs; run++)); do
    before=$(statements "$load" $short)
    after=$(statements "$load" $long)
    total=$((total + after - before))
  done
  count=$((total / (runs * (long - short) * callers)))
  echo "$load: $count statements per write; the committed figure is $figure"
  if ((count * 100 > figure * 101)); then
    echo "$load costs over 1 % more: remove the new work, or raise the figure in scripts/count-statements.sh" >&2
    status=1
  elif ((count * 2 < figure)); then
    echo "$load has not been measured: check that TestWriteCost has this load" >&2
    status=1
  fi
done
exit $status
