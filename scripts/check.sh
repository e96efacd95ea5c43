#!/usr/bin/env bash
# check.sh [format | checksums | clean]... checks the files of the checkout, by default in all three ways. It says
# everything that is wrong, then fails.
set -uo pipefail
cd "$(dirname "$0")/.."

failed=0
step() { # name, command …
  local name=$1 out
  shift
  if out=$("$@" 2>&1); then
    echo "ok    $name"
  else
    echo "FAIL  $name"
    printf '%s\n' "$out" | sed 's/^/      /'
    failed=1
  fi
}

# go_files includes those that git does not know yet, and leaves out deleted ones.
go_files() { git ls-files --cached --others --exclude-standard '*.go' | grep -vxFf <(git ls-files --deleted); }

formatted() {
  local files
  files=$(gofmt -l $(go_files | grep -v /testdata/)) || return 1
  [[ -z $files ]] || { echo "run gofmt -w on:"; echo "$files"; return 1; }
}

# Checksums stand beside what they cover, and paths in them are relative to it.
checksums() {
  local list
  while read -r list; do
    (cd "$(dirname "$list")" && sha256sum --check --quiet --strict "$(basename "$list")") || return 1
  done < <(git ls-files '*SHA256SUMS')
}

# Nothing that is only true on the machine it was written on.
portable() {
  ! git grep -nE '(^|[^A-Za-z0-9_./-])/(root|work|home)/[A-Za-z0-9]' -- ':!scripts/check.sh' ':!LICENSE' ':!*.wasm'
}

short_files() {
  local long
  long=$(go_files | xargs wc -l | awk '$2 != "total" && $1 > 800 {print $2 ": " $1 " lines, at most 800"}')
  [[ -z $long ]] || { echo "$long"; return 1; }
}

clean() {
  local changes
  changes=$(git status --porcelain) || return 1
  [[ -z $changes ]] || { echo "commit or remove:"; echo "$changes"; return 1; }
}

(($#)) || set -- format checksums clean
for group; do
  case $group in
    format)
      step "gofmt" formatted
      step "no paths of one machine" portable
      step "files under 800 lines" short_files
      ;;
    checksums)
      step "go mod verify" go mod verify
      step "checksums of committed modules" checksums
      ;;
    clean) step "clean tree" clean ;;
    *) echo "there is no check \"$group\": choose format, checksums or clean" >&2; exit 2 ;;
  esac
done
exit $failed
