#!/usr/bin/env bash
# repeat.sh [DIRECTORY PATTERN] repeats the new and changed tests beside a busy processor, to find the unsteady ones.
# With arguments, it repeats that package's matching tests instead. A package's first failure ends its repetitions.
#
#   COUNT=30      the number of repetitions
#   SINCE=COMMIT  where the change begins; changes.sh has the default
#   TEST_FLAGS    further flags of `go test`, such as -e2e.long
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/changes.sh

refuse() { echo "$1" >&2; exit 2; }
count=${COUNT:-30}
[[ $count =~ ^[1-9][0-9]{0,5}$ ]] || refuse "COUNT is \"$count\": give a positive whole number"
(($# == 0)) || [[ $# == 2 && -d $1 ]] || refuse "give no arguments, or a package's directory and a pattern of tests"
export CGO_ENABLED=0 GOFLAGS="$(go env GOFLAGS) -trimpath"

directories=() patterns=()
if (($#)); then
  directories=("$1") patterns=("$2")
else
  base=$(change_base)
  files=$(changed_files "$base")
  echo "== the tests that are new or have changed since ${base:0:12}"
  while read -r directory; do
    tests=$(changed_tests "$base" "$directory" | paste -sd'|')
    if [[ $tests ]]; then
      directories+=("$directory") patterns+=("^($tests)\$")
    elif [[ -d $directory ]]; then
      echo "NOT REPEATED: $directory, whose test files have changed outside any test; name its tests as arguments"
    fi
  done < <(grep '_test\.go$' <<<"$files" | grep -v /testdata/ | xargs -r -d '\n' dirname | sort -u)
fi

log=$(mktemp)
while kill -0 $$ 2>/dev/null; do :; done &
trap 'kill $!; rm -f "$log"' EXIT

failed=0
for i in "${!directories[@]}"; do
  echo "== ${directories[i]}, $count times: ${patterns[i]}"
  if go test -C "${directories[i]}" . -vet=off -v -failfast -count="$count" -timeout $((count * 30))m \
    -run "${patterns[i]}" ${TEST_FLAGS-} >"$log" 2>&1; then
    tail -n 1 "$log"
    # A test can skip itself, or be left out by a build constraint or by its package's TestMain.
    { sed -nE 's/^ *--- SKIP: (\S+).*/\1/p' "$log"
      (($#)) || grep -oE '\w+' <<<"${patterns[i]}" | grep -vxFf <(awk '$2 == "PASS:" { print $3 }' "$log") || true
    } | sort -u | sed 's/^/NOT REPEATED: /'
    if (($#)) && ! grep -q '^--- PASS' "$log"; then refuse "no test has run: check the pattern and TEST_FLAGS"; fi
  else
    failed=$((failed + 1))
    kept=$(mktemp -t drover-repeat.XXXXXX)
    cp "$log" "$kept"
    awk -f scripts/failures.awk "$log" | cut -c1-300
    echo "FAILED; the whole log is $kept"
  fi
done
echo "== $failed of ${#directories[@]} packages failed"
((failed == 0))
