#!/usr/bin/env bash
# run-checks.sh [-resume | -changed] NAME... runs checks of checks.txt. Without arguments it lists the rows.
#
# A name is a tier, a row, a piece such as state.3, or "all". TIER:2/3 is the second of three parts of a tier.
#
# The run continues after a failure. The summary has each piece's elapsed time, its processor time beside its budget,
# and the errors of those that failed. The logs are in bin/checks/logs.
#
#   -resume     skips each piece that has passed, unless a file that its row covers has changed since
#   -changed    also skips the rows whose files are as they were at the start of your work, or at SINCE=COMMIT
#   MINUTES=60  starts no piece after that time; the pieces that are left are then no failure
#   PIECES=1    takes only that many nightly pieces of each row; those take turns: all first ones, then all second
#   SLOW=3      multiplies the time limits of pieces and of `go test`, for a machine that is busy
set -euo pipefail
cd "$(dirname "$0")/.."
[[ ${1-} != -h && ${1-} != --help ]] || exec sed -n '2,/^set /s/^# \?//p' scripts/run-checks.sh
. scripts/changes.sh
. scripts/checks-results.sh

refuse() { echo "$1" >&2; exit 2; }
kill_group() { kill -KILL -- "-$1" 2>/dev/null || true; }

# matching NAME... prints the table's lines of those pieces, without the first word, in the order in which they start.
matching() {
  sed -n 's/^piece //p' <<<"$table" | sort -sn -k1,1 | awk -v list="$*" -v turns="${PIECES:-0}" '
    function selects(name,    part) {
      if (name == $2) return 1
      if (turns && $1 > turns) return 0
      if (name == "all" || index($2, name ".") == 1) return 1
      if (name !~ /^[a-z]+(:[0-9]+\/[1-9][0-9]*)?$/) return 0
      split(name, part, "[:/]")
      if (!index("," $3 ",", "," part[1] ",")) return 0
      return !part[3] || count[name]++ % part[3] + 1 == part[2]
    }
    BEGIN { split(list, names, " ") }
    {
      selected = 0
      for (i in names) selected += selects(names[i])
      if (selected) print
    }'
}

# processor_seconds FILE reads the output of `times`, whose second line is that of the children.
processor_seconds() { awk -F '[ms ]+' 'NR == 2 { printf "%.0f", 60 * ($1 + $3) + $2 + $4 }' "$1"; }

# run LINE runs a piece and records its result. A piece that is interrupted gets none.
run() {
  local id tiers machine budget piece count command
  read -r _ id tiers machine budget piece count command <<<"$1"
  ((SECONDS < deadline)) || return 0
  local row=${id%.*} log=$logs/$id.log priority=() result=ok start=$SECONDS child reason
  [[ $machine != idle ]] || priority=(chrt --idle 0 env GOPROXY="$cache_first")
  snapshot "$scratch/$id.index"
  local key=$(row_key "$row" "$scratch/$id.index")
  local passed=$(passed_file "$key" "$piece" "$count" "$command")
  local seed=$((16#${key:0:15} + piece - 1)) # a repetition makes the same random choices

  echo "== $id: $command"
  # timeout makes a process group, and passes signals on to it.
  env -u MAKEFLAGS -u MAKELEVEL -u TEST_PACKAGES -u TEST_FLAGS -u RACE_PACKAGES \
    COVERS="$(covers "$row")" TIERS="$tiers" MACHINE="$machine" PIECE="$piece" PIECES="$count" \
    TEST_SEED=$seed RAPID_SEED=$seed \
    timeout -v -k 30s $((2 * SLOW))h "${priority[@]}" bash -euo pipefail -c ". scripts/checks-lib.sh; $command" \
    </dev/null >"$log" 2>&1 &
  child=$!
  trap 'trap "" INT TERM HUP; kill $child || true; wait; kill_group $child; exit 1' INT TERM HUP
  wait $child || { echo "the piece exited with status $?" >>"$log"; result=FAILED; }
  kill_group $child
  times >"$scratch/$id.times"

  reason=$(tested_nothing "$log")
  if [[ $reason ]]; then
    echo "$reason" >>"$log"
    result=FAILED
  fi
  [[ $result == ok ]] || tail -n 150 "$log"
  echo "$result $((SECONDS - start)) $(processor_seconds "$scratch/$id.times")" >"$scratch/$id"
  result_line $(<"$scratch/$id") "$budget" "$id"
  grep -a '^NOT CHECKED' "$log" >>"$scratch/$id" || true

  snapshot "$scratch/$id.index"
  if [[ $result != ok ]]; then
    rm -f "$passed"
  elif [[ $(row_key "$row" "$scratch/$id.index") == "$key" ]]; then
    cp "$scratch/$id" "$passed"
  else
    echo "NOT KEPT: its files changed while it ran" >>"$scratch/$id"
  fi
}

# lane LIMIT runs the pieces on its input in their order, LIMIT at a time. A piece that is marked so runs alone.
lane() {
  local line machine
  trap 'trap "" INT TERM HUP; kill $(jobs -p) 2>/dev/null || true; wait; exit 1' INT TERM HUP
  while read -r line; do
    read -r _ _ _ machine _ <<<"$line"
    [[ $machine != alone ]] || wait
    while (($(jobs -pr | wc -l) >= $1)); do wait -n || true; done
    run "$line" &
    [[ $machine != alone ]] || wait
  done
  wait
}

# pending MACHINES prints the lines of the pieces that have to run, and whose use of the machine matches the pattern.
pending() { awk -v machines="^($1)\$" '$4 ~ machines' "$scratch/pending"; }

# stop ends the pieces that still run, and exits.
stop() {
  trap '' INT TERM HUP
  kill $(jobs -p) 2>/dev/null || true
  wait
  summary || true
  exit 130
}

summary() {
  local id budget result elapsed processor failed=() left=() total=0
  echo "== summary; the logs are in $logs"
  echo "result  elapsed  processor budget  piece"
  while read -r id budget; do
    [[ -s $scratch/$id ]] || { left+=("${id%.*}"); continue; }
    read -r result elapsed processor <"$scratch/$id"
    result_line "$result" "$elapsed" "$processor" "$budget" "$id"
    tail -n +2 "$scratch/$id"
    [[ $result != FAILED ]] || failed+=("$id")
    [[ $result == kept ]] || total=$((total + processor))
  done <"$scratch/selected"
  if ((${#left[@]})); then
    echo "== pieces without a result"
    printf '%s\n' "${left[@]}" | sort | uniq -c
  fi
  for id in "${failed[@]}"; do
    echo "== failures of $id; repeat it with scripts/run-checks.sh $id"
    awk -f scripts/failures.awk "$logs/$id.log" | cut -c1-300
  done
  echo "== ${#failed[@]} failed, ${#left[@]} left, $SECONDS s in all, $total s of processor time"
  ((${#failed[@]} == 0 && (${#left[@]} == 0 || SECONDS >= deadline)))
}

# select_pieces NAME... lists the pieces of the summary in $scratch/selected, and those that must run in pending.
select_pieces() {
  local line id budget piece count command row passed
  local -A keys changed
  snapshot "$scratch/index"
  touch "$scratch/selected" "$scratch/pending"
  while read -r line; do
    read -r _ id _ _ budget piece count command <<<"$line"
    row=${id%.*}
    if [[ -z ${keys[$row]-} ]]; then
      keys[$row]=$(row_key "$row" "$scratch/index")
      if [[ -z $base ]] || row_has_changed "$row" "$scratch/index" "$base"; then changed[$row]=1; fi
    fi
    [[ ${changed[$row]-} ]] || continue
    echo "$id $budget" >>"$scratch/selected"
    passed=$(passed_file "${keys[$row]}" "$piece" "$count" "$command")
    if $resume && [[ -s $passed ]]; then
      sed '1s/^ok/kept/' "$passed" >"$scratch/$id"
    else
      echo "$line" >>"$scratch/pending"
    fi
  done < <(matching "$@")
}

resume=false base=
case ${1-} in
  -resume) resume=true; shift ;;
  -changed) resume=true; base=$(work_base); shift ;;
esac
(($#)) || exec grep '^[a-z]' scripts/checks.txt
for name in MINUTES PIECES SLOW; do
  [[ ${!name:-1} =~ ^[1-9][0-9]{0,5}$ ]] || refuse "$name is \"${!name}\": give a positive whole number"
done
export SLOW=${SLOW:-1}
deadline=$((${MINUTES:-999999} * 60))
table=$(awk -f scripts/checks-table.awk scripts/checks.txt)
for name; do
  [[ $(matching "$name") ]] || refuse "there is no tier, row or piece \"$name\": make long lists the rows"
done

# A TLS handshake can time out at idle priority, so idle pieces ask the module cache first.
cache_first=file://$(go env GOMODCACHE)/cache/download,$(go env GOPROXY)
logs=bin/checks/logs
mkdir -p "$logs" bin/checks/passed
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
[[ -z $base ]] || echo "== the rows whose files have changed since ${base:0:12}; SINCE=COMMIT names another start"
select_pieces "$@"

trap stop INT TERM HUP
lane 3 < <(pending first) &
wait
lane 2 < <(pending idle) &
lane 3 < <(pending 'alone|shared') &
wait
summary
