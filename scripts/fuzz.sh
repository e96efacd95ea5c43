#!/usr/bin/env bash
# fuzz.sh [TIME [I/N]] runs each fuzz target for the given time, and continues after a failure. With I/N, it takes every
# Nth target, starting with the Ith.
set -euo pipefail
cd "$(dirname "$0")/.."

time=${1:-20s} share=${2:-1/1}
targets=$(git grep --untracked -oE '^func Fuzz\w+' -- '*_test.go' | sed -n "${share/\//\~}s|/[^/]*:func | |p")
if [[ -z $targets ]]; then
  echo "no fuzz target found" >&2
  exit 1
fi
log=$(mktemp)
trap 'rm -f "$log"' EXIT
fuzz() {
  # Minimising inputs that are merely interesting would take most of a short run.
  go test -C "$dir" -vet=off -run '^$' -fuzz "^$target\$" -fuzztime "$time" -fuzzminimizetime 20x </dev/null |
    tee "$log"
}
# Go 1.26 sometimes reports the end of -fuzztime as a failure (golang/go#75804).
only_timed_out() { grep -qE '^ +context deadline exceeded$' "$log" && ! grep -q 'Failing input written' "$log"; }

status=0
while read -r dir target; do
  echo "== $dir $target"
  fuzz || { only_timed_out && fuzz; } || status=1
done <<<"$targets"
exit $status
