# The results that run-checks.sh keeps. They use its variable $table, the output of checks-table.awk.
#
# A row's key is a hash of the files that it covers or uses, as they are in the working tree. A piece that passes
# leaves a file in bin/checks/passed, whose name is a hash of that key, the command and the releases of Go. So a result
# holds until one of those changes, whatever is committed meanwhile.

# The dependencies and the compiler can change any result.
covered_by_all='go.mod go.sum scripts/release-toolchain.txt'
# These say what the commands do.
used_by_all='Makefile scripts/checks-lib.sh'
go_releases="$(go env GOVERSION) ${RELEASE_GO-}"

# covers ROW prints a list of git pathspecs on each line. An exclusion applies to its own line only.
covers() {
  local lines
  lines=$(sed -n "s/^covers $1 //p" <<<"$table")
  printf '%s\n' "${lines:-.}" "$covered_by_all"
}

# snapshot INDEX records the working tree, with its new files, in a git index of its own. git fails if another piece
# deletes a temporary file meanwhile, so there is a second attempt.
snapshot() {
  cp -p "$(git rev-parse --git-path index)" "$1"
  GIT_INDEX_FILE=$1 git add --all || GIT_INDEX_FILE=$1 git add --all
}

# row_key ROW INDEX prints the key. Each list includes the files of all rows, because git 2.39 misapplies exclusions if
# all other paths have a common directory, and then lists nothing.
row_key() {
  local paths
  { covers "$1"; sed -n "s/^uses $1 //p" <<<"$table"; } | while read -ra paths; do
    GIT_INDEX_FILE=$2 git ls-files --stage -- $used_by_all "${paths[@]}"
  done | git hash-object --stdin
}

# row_has_changed ROW INDEX COMMIT succeeds if a file of the row differs from that commit.
row_has_changed() {
  local paths
  while read -ra paths; do
    GIT_INDEX_FILE=$2 git diff --cached --quiet "$3" -- "${paths[@]}" || return 0
  done < <(covers "$1")
  return 1
}

# passed_file KEY PIECE PIECES COMMAND prints the path of a piece's kept result.
passed_file() { echo "bin/checks/passed/$(git hash-object --stdin <<<"$go_releases $*")"; }

# only_skips LOG succeeds if tests were skipped and none has passed. A test with subtests does not count itself.
only_skips() {
  awk '$1 == "---" && $2 ~ /^(PASS|SKIP):$/ {
      if (last != "" && index($3, last "/") == 1) passed--
      last = ""
      if ($2 == "SKIP:") skipped++; else { passed++; last = $3 }
    }
    END { exit !(skipped && !passed) }' "$1"
}

# tested_nothing LOG prints why, if a piece that has succeeded proves nothing and would pass for ever.
tested_nothing() {
  if grep -qE '^ok .*\[no tests to run\]' "$1"; then
    echo "a pattern of the piece matches no test"
  elif only_skips "$1"; then
    echo "all of the piece's tests were skipped"
  fi
}

# result_line RESULT ELAPSED PROCESSOR BUDGET NAME
result_line() {
  local remark=
  if [[ $4 != - ]] && (($3 > $4)); then remark='  over its budget'; fi
  printf '%-6s %6d s %8d s %6s  %s%s\n' "$1" "$2" "$3" "$4" "$5" "$remark"
}
