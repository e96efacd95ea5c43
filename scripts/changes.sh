# Functions that say what a change consists of, for `make quick`, `make changed` and repeat.sh.

# change_base prints the commit that the change starts from. That is $SINCE, or else the first of these that differs
# from the working tree: where HEAD left main and origin/main, the later first; HEAD; and its parent. Without a parent,
# as in a shallow clone, it is the empty tree, so everything has changed.
change_base() {
  local base
  if [[ ${SINCE-} ]]; then
    git rev-parse -q --verify "$SINCE^{commit}" || { echo "SINCE is \"$SINCE\": name a commit" >&2; return 2; }
    return
  fi
  for base in $(fork_points); do
    [[ $base == "$(git rev-parse HEAD)" ]] || { echo "$base"; return; }
  done
  if [[ $(git status --porcelain) ]]; then
    git rev-parse HEAD
  else
    git rev-parse -q --verify HEAD^ || git hash-object -t tree /dev/null
  fi
}

# work_base prints the commit that a whole piece of work starts from, also if some of it is on main already. That is
# $SINCE, or where HEAD left origin/main. Without that branch, it is the first commit that this checkout was at.
work_base() {
  local first
  if [[ ${SINCE-} ]]; then
    change_base
    return
  fi
  git merge-base HEAD origin/main 2>/dev/null && return
  first=$(git log --walk-reflogs --format=%H HEAD | tail -n 1)
  echo "${first:-$(git hash-object -t tree /dev/null)}"
}

fork_points() {
  local ours theirs
  ours=$(git merge-base HEAD main 2>/dev/null) || true
  theirs=$(git merge-base HEAD origin/main 2>/dev/null) || true
  if git merge-base --is-ancestor "$ours" "$theirs" 2>/dev/null; then echo $theirs $ours; else echo $ours $theirs; fi
}

# changed_files BASE includes files that are deleted, and those that git does not know yet.
changed_files() {
  git -c core.quotePath=false diff --name-only --no-renames "$1" -- &&
    git -c core.quotePath=false ls-files --others --exclude-standard
}

# changed_packages BASE prints the nearest package above each changed file, so that test data and embedded files count,
# and the packages whose tests name a changed page or data file. It leaves out the packages that only import those.
changed_packages() {
  local packages files file
  files=$(changed_files "$1") || return
  packages=$(go list -e -find -f '{{.Dir}}' ./... | xargs -d '\n' realpath --relative-to=.) || return
  [[ $files ]] || return 0
  while read -r file; do
    echo "$file"
    [[ $file == *.go ]] || git grep -lF -e "\"${file##*/}\"" -e "/${file##*/}\"" -- '*_test.go' || true
  done <<<"$files" | awk -v packages="$packages" '
    BEGIN { for (i = split(packages, list, "\n"); i; i--) known[list[i]] }
    { while (sub(/\/[^\/]*$/, "")) if ($0 in known) { print "./" $0; next } }
    "." in known { print "." }' | sort -u
}

# changed_tests BASE DIRECTORY prints the tests of a package whose function is new or has changed. A function testX
# counts as part of TestX, which runs it in virtual time.
changed_tests() {
  local files=("$2"/*_test.go)
  [[ -e ${files[0]} ]] || return 0
  git ls-tree --name-only "$1" -- "$2/" | sed -n "/_test\.go$/s/^/$1:/p" | xargs -r -d '\n' git show | functions |
    comm -13 - <(cat "${files[@]}" | functions) |
    sed -E 's/^func [Tt](\w+).*/T\1/' | grep -xFf <(test_names "${files[@]}") | sort -u || true
}

# functions prints each function whose name begins with Test or test on one line.
functions() {
  awk '/^(func|type|var|const|package|import|\/\/)/ { inside = /^func [Tt]est/; if (inside) print "" }
    inside { printf "%s", $0 }' | sort
}

test_names() { sed -nE 's/^func (Test\w*)\(\w+ \*testing\.T\).*/\1/p' "$@" </dev/null | LC_ALL=C sort -u; }
