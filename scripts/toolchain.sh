#!/bin/sh
# Fails if Go is unsupported, or older than the toolchain in go.mod. Go switches to that release by itself unless
# GOTOOLCHAIN is local.
set -eu
cd "$(dirname "$0")/.."

want=$(sed -n 's/^toolchain //p' go.mod)
release=$(cat scripts/release-toolchain.txt)
have=$(${GO:-go} env GOVERSION)
if [ "$(printf '%s\n' "$want" "$have" | sort -V | head -n 1)" != "$want" ]; then
	echo "$have lacks the security and runtime fixes of $want: install that release, or set GOTOOLCHAIN=auto" >&2
	exit 1
fi
case $have in "${want%.*}".* | "${release%.*}".*) ;; *)
	echo "$have is not tested: set GOTOOLCHAIN=$release (see \"Go releases\" in docs/operations/install.md)" >&2
	exit 1
esac
