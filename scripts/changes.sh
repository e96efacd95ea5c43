# Functions that say what a change consists of, for the quick tier and for repeat.sh.

# change_base prints the commit that the change starts from. That is $SINCE, or else the first of these that differs
# from the working tree: where HEAD left main, where it left origin/main, HEAD, and its parent. Without a parent, as
# in a shallow clone, it is the empty tree, so everything has changed.
change_base() {
  local ref base
  if [[ ${SINCE-} ]]; then
    git rev-parse -q --verify "$SINCE^{commit}" || { echo "SINCE is \"$SINCE\": name a commit" >&2; return 2; }
    return
  fi
  for ref in main origin/main; do
    base=$(git merge-base HEAD $ref 2>/dev/null) || continue
    [[ $base == "$(git rev-parse HEAD)" ]] || { echo "$base"; return; }
  done
  if [[ $(git status --porcelain) ]]; then
    git rev-parse HEAD
  else
    git rev-parse -q --verify HEAD^ || git hash-object -t tree /dev/null
  fi
}

# changed_files BASE includes files that are deleted, and those that git does not know yet.
changed_files() { git diff --name-only --no-renames "$1" --; git ls-files --others --exclude-standard; }

# changed_packages BASE prints the nearest package above each changed file, so that test data and embedded files count,
# and the packages whose tests name a changed page. It leaves out the packages that only import those.
changed_packages() {
  local packages file
  packages=$(go list -e -find -f '{{.Dir}}' ./... | xargs -d '\n' realpath --relative-to=.) || return
  changed_files "$1" | while read -r file; do
    echo "$file"
    [[ $file != *.md ]] || git grep -lE "[\"/]${file##*/}\"" -- '*_test.go' || true
  done | awk -v packages="$packages" '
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
