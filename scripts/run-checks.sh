#!/usr/bin/env bash
# run-checks.sh [-resume] [TIER | ROW | ROW.PIECE | all]... runs checks of checks.txt. Without arguments it lists them.
#
# The quick tier runs first, and its first failure ends the run. After any other failure the run continues. The
# summary has each piece's elapsed and processor time, and the errors of those that failed. Results and logs are kept
# in bin/checks/COMMIT. The long rows take turns: all first pieces, then all second.
#
# A long row's results are also kept in bin/checks/content-KEY. The key is a hash of all files but the prose that the
# row does not read, so a commit that changes only such prose inherits them.
#
#   -resume     skips the pieces that have a result for this commit, or inherit one
#   MINUTES=60  starts no piece after that time; the pieces that are left are then no failure
#   PIECES=1    takes only that many pieces of each long row
#   SLOW=3      multiplies the time limits of pieces and of `go test`, for a machine that is busy
set -euo pipefail
cd "$(dirname "$0")/.."

refuse() { echo "$1" >&2; exit 2; }
[[ ${1-} != -h && ${1-} != --help ]] || exec sed -n '2,/^set /s/^# \?//p' scripts/run-checks.sh
kill_group() { kill -KILL -- "-$1" 2>/dev/null || true; }

# pieces prints a line for each piece: its turn, ID, tier, use of the machine, $PIECE, $PIECES and command.
pieces() {
  awk '
    function bad(why) { print "scripts/checks.txt:" NR ": " why >"/dev/stderr"; refused = 1; exit 2 }
    function end_row() { if (name && !n) bad("row " name " has no piece: indent a command below it") }
    { sub(/\r$/, "") }
    /^[ \t]*(#|$)/ { next }
    /^[^ \t]/ {
      end_row()
      name = $1; tier = $2; machine = $3; n = 0
      if (name !~ /^[a-z][a-z0-9-]*$/ || seen[name]++) bad("give the row a unique name of a-z, 0-9 and hyphens")
      if (tier !~ /^(quick|code|system|long)$/) bad("the tier is quick, code, system or long; commands are indented")
      if (machine !~ /^(alone|shared|idle)$/) bad("write alone, shared or idle after the tier")
      turn = tier == "quick" ? -1 : 0
      next
    }
    $1 == "pages:" { if (tier != "long") bad("list pages only below a long row: the others depend on all pages"); next }
    {
      count = $1 ~ /^[0-9]+x$/ ? $1 + 0 : 1
      if (!name || !count || /\\$/) bad("write a piece below its row, on one line, with a count above 0")
      sub(/^[ \t]+([0-9]+x +)?/, "")
      for (i = 1; i <= count; i++) { n++; print (tier == "long" ? n : turn), name "." n, tier, machine, i, count, $0 }
    }
    END { if (!refused) end_row() }' scripts/checks.txt | sort -sn -k1,1
}

# matching NAME... filters the lines of pieces.
matching() {
  awk -v names=" $* " -v turns="${PIECES:-0}" '
    function named(name) { return index(names, " " name " ") }
    { split($2, id, ".") }
    named($2) || (named("all") || named($3) || named(id[1])) && (turns == 0 || $1 <= turns)'
}

# Other Markdown files may be compiled into the program, as the READMEs of templates are.
not_prose=(':(exclude,glob)'{'*.md','**/DESIGN.md','changelog/*.md','docs/**/*.md','docs/**/*.png'})

# content_key ROW prints the hash of all code and of the row's pages.
content_key() {
  local pages
  read -ra pages <<<"$(awk -v row="$1" '{ sub(/\r$/, "") } /^[a-z]/ { name = $1 }
    name == row && $1 == "pages:" { $1 = ""; printf "%s", $0 }' scripts/checks.txt)"
  {
    git ls-files -s -- . "${not_prose[@]}"
    ((${#pages[@]} == 0)) || git ls-files -s --error-unmatch -- "${pages[@]}"
  } | git hash-object --stdin
}

# copy_result ID FROM TO copies the log first, so that no result is without one.
copy_result() { mkdir -p "$3" && cp "$2/$1.log" "$3" && cp "$2/$1" "$3"; }

# unchanged TIER fails if the code is no longer that of the results. Rows of the other tiers rebuild committed files.
unchanged() {
  [[ $(git rev-parse HEAD) == "$commit" ]] && { [[ $1 != long || $results == *-modified ]] || git diff --quiet HEAD; }
}

# only_skips LOG succeeds if tests were skipped and none has passed. A test with subtests does not count itself.
only_skips() {
  awk '$1 == "---" && $2 ~ /^(PASS|SKIP):$/ {
      if (last != "" && index($3, last "/") == 1) passed--
      last = ""
      if ($2 == "SKIP:") skipped++; else { passed++; last = $3 }
    }
    END { exit !(skipped && !passed) }' "$1"
}

# run LINE runs a piece and records its result. A piece that is interrupted gets none.
run() {
  local id tier machine piece count command priority=() result=ok start=$SECONDS child
  read -r _ id tier machine piece count command <<<"$1"
  ((SECONDS < deadline)) || return 0
  [[ $machine != idle || $tier == quick ]] || priority=(chrt --idle 0 env GOPROXY="$cache_first")
  # The random choices of tests follow from the piece, and from the commit or a long row's key.
  local key=${keys[${id%.*}]-$commit}
  local seed=$((16#${key:0:15} + piece - 1)) log=$results/$id.log
  unchanged "$tier" || return 0
  echo "== $id: $command"
  # timeout makes a process group, and passes signals on to it.
  env -u MAKEFLAGS -u MAKELEVEL -u TEST_PACKAGES -u TEST_FLAGS -u RACE_PACKAGES \
    SELECTED="$selected_ids" TIER="$tier" PIECE="$piece" PIECES="$count" TEST_SEED=$seed RAPID_SEED=$seed \
    timeout -v -k 30s $((2 * SLOW))h "${priority[@]}" bash -euo pipefail -c ". scripts/checks-lib.sh; $command" \
    </dev/null >"$log" 2>&1 &
  child=$!
  trap 'trap "" INT TERM HUP; kill $child || true; wait; kill_group $child; exit 1' INT TERM HUP
  wait $child || { echo "the piece exited with status $?" >>"$log"; result=FAILED; }
  kill_group $child
  unchanged "$tier" || { echo "$id gets no result, because the code has changed: work in another checkout"; return; }
  # A pattern that matches no test would pass for ever.
  if grep -qE '^ok .*\[no tests to run\]' "$log"; then result=FAILED; fi
  if only_skips "$log"; then echo "all of the piece's tests were skipped" >>"$log"; result=FAILED; fi
  [[ $result == ok ]] || tail -n 150 "$log"
  times >"$results/$id.times"
  awk -F '[ms ]+' -v result=$result -v elapsed=$((SECONDS - start)) -v id="$id" \
    'NR == 2 { printf "%-6s %6d s %8d s  %s\n", result, elapsed, 60 * ($1 + $3) + $2 + $4, id }' "$results/$id.times" |
    tee "$results/$id"
  trap - INT TERM HUP
  [[ $tier != long || $results == *-modified ]] || copy_result "$id" "$results" "bin/checks/content-${key:0:12}"
  [[ $tier != quick || $result == ok ]] || kill -USR1 $$
}

# after_quick waits for the rows of the quick tier that run in the background.
after_quick() {
  local pid
  for pid in "${quick[@]}"; do
    while kill -0 "$pid" 2>/dev/null; do sleep 0.5; done
  done
}

# stop STATUS ends the pieces that still run, and exits.
stop() {
  trap '' USR1
  kill $(jobs -p) 2>/dev/null || true
  wait
  summary || true
  exit "$1"
}

# await N waits until at most N of the foreground pieces run.
await() {
  while (($(jobs -pr | grep -cxFf <(printf '%s\n' "${foreground[@]}")) > $1)); do sleep 0.2; done
}

summary() {
  local id failed=() left=()
  echo "== summary; the logs are in $results"
  echo "result  elapsed  processor  piece"
  while read -r _ id _; do
    [[ -s $results/$id ]] || { left+=("${id%.*}"); continue; }
    cat "$results/$id"
    grep -a '^NOT CHECKED' "$results/$id.log" || true
    grep -q '^ok' "$results/$id" || failed+=("$id")
  done <<<"$selected"
  if ((${#left[@]})); then
    echo "== pieces without a result"
    printf '%s\n' "${left[@]}" | sort | uniq -c
  fi
  for id in "${failed[@]}"; do
    echo "== failures of $id; repeat it with scripts/run-checks.sh $id"
    awk -f scripts/failures.awk "$results/$id.log" | cut -c1-300
  done
  echo "== ${#failed[@]} failed, ${#left[@]} left, $SECONDS s in all"
  ((${#failed[@]} == 0 && (${#left[@]} == 0 || SECONDS >= deadline)))
}

resume=false
if [[ ${1-} == -resume ]]; then resume=true; shift; fi
(($#)) || exec grep '^[a-z]' scripts/checks.txt
for name in MINUTES PIECES SLOW; do
  [[ ${!name:-1} =~ ^[1-9][0-9]{0,5}$ ]] || refuse "$name is \"${!name}\": give a positive whole number"
done
export SLOW=${SLOW:-1}
deadline=$((${MINUTES:-999999} * 60))
table=$(pieces)
for name; do
  [[ $(matching "$name" <<<"$table") ]] || refuse "there is no tier, row or piece \"$name\": make long lists the rows"
done
selected=$(matching "$@" <<<"$table")

# A TLS handshake can time out at idle priority, so idle rows ask the module cache first.
cache_first=file://$(go env GOMODCACHE)/cache/download,$(go env GOPROXY)
commit=$(git rev-parse HEAD)
results=bin/checks/${commit:0:12}
if [[ $(git status --porcelain) ]]; then
  ! $resume || refuse "results belong to a commit, but the tree has changes: commit or stash them"
  results+=-modified
fi
mkdir -p "$results"

declare -A keys
selected_ids=
while read -r _ id tier _; do
  selected_ids+=" $id "
  $resume || rm -f "$results/$id"
  [[ $tier == long ]] || continue
  row=${id%.*}
  [[ ${keys[$row]-} ]] || keys[$row]=$(content_key "$row") || refuse "correct the pages of $row in scripts/checks.txt"
  kept=bin/checks/content-${keys[$row]:0:12}
  if ! $resume; then
    [[ $results == *-modified ]] || rm -f "$kept/$id"
  elif [[ -s $kept/$id ]]; then
    copy_result "$id" "$kept" "$results"
  fi
done <<<"$selected"

trap 'stop 130' INT TERM HUP
trap 'echo "== the quick tier has failed, which ends the run"; stop 1' USR1
foreground=() quick=()
while read -r line; do
  read -r _ id tier machine _ <<<"$line"
  if [[ $tier == quick ]] && grep -qs ^FAILED "$results/$id"; then kill -USR1 $$; fi
  [[ ! -s $results/$id ]] && ((SECONDS < deadline)) || continue
  [[ $tier == quick ]] || after_quick
  case $machine/$tier in
    idle/quick) run "$line" & quick+=($!) ;;
    idle/*) run "$line" & ;;
    shared/*) await 2; run "$line" & foreground+=($!) ;;
    alone/*) await 0; run "$line" & wait $! ;;
  esac
done <<<"$selected"
wait
summary
