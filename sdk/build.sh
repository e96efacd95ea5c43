#!/bin/sh
# Builds and checks the libraries for modules: Rust and AssemblyScript.
#
#   sdk/build.sh          rebuild the committed modules and their checksums
#   sdk/build.sh verify   rebuild them in a temporary folder and compare
#   sdk/build.sh test     run the tests of both libraries and both templates, and build the templates
#   sdk/build.sh lint     rustfmt, clippy and biome
#
# The bytes of a module depend on its compiler, so each is pinned. A step whose tool is missing is skipped and named.
# With ALL_LANGUAGES set, as in CI, that is a failure.
set -eu

# The same releases as in plugins-examples/build.sh.
wabt=1.0.32
rust=1.63.0
asc=0.28.20

cd "$(dirname "$0")"
mode=${1:-build}
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
export CARGO_TARGET_DIR="$scratch/target"

missing() {
	echo "sdk/build.sh: skipped: it needs $1"
	[ -z "${ALL_LANGUAGES:-}" ] || exit 1
	return 1
}

have_asc() { [ "$(asc --version 2>/dev/null)" = "Version $asc" ] || missing "asc $asc"; }

# Puts Debian's Rust first in PATH, if that is the pinned one.
have_rust() {
	[ "$(/usr/bin/rustc --version 2>/dev/null | cut -d ' ' -f 2)" != "$rust" ] || PATH="/usr/bin:$PATH"
	[ "$(rustc --version 2>/dev/null | cut -d ' ' -f 2)" = "$rust" ] &&
		[ -d "$(rustc --print target-libdir --target wasm32-unknown-unknown)" ] && return
	missing "rustc $rust with the library for wasm32"
}

# built MODULE takes $scratch/module.wasm.
built() {
	if [ "$mode" = build ]; then
		cat "$scratch/module.wasm" >"$1"
		echo "$1: built"
	elif cmp -s "$scratch/module.wasm" "$1"; then
		echo "$1: as built"
	else
		echo "$1 is not what its source gives: run sdk/build.sh and commit it" >&2
		exit 1
	fi
}

modules() {
	if have_asc; then
		for name in conformance counter; do
			(cd assemblyscript && asc "$name/$name.ts" -o "$scratch/module.wasm")
			built "assemblyscript/$name/$name.wasm"
		done
	fi
	if have_rust; then
		set -- --edition 2021 --target wasm32-unknown-unknown -C opt-level=3 -C panic=abort -C lto=fat -C strip=symbols
		set -- "$@" --remap-path-prefix "$(pwd -P)=sdk" # panic messages name their source file
		rustc "$@" --crate-type rlib --crate-name drover_service --out-dir "$scratch" rust/src/lib.rs
		rustc "$@" --crate-type cdylib --crate-name conformance -C link-arg=-zstack-size=65536 \
			--extern drover_service="$scratch/libdrover_service.rlib" -o "$scratch/module.wasm" rust/conformance/lib.rs
		built rust/conformance/conformance.wasm
	fi
	if [ "$(wat2wasm --version 2>/dev/null)" = "$wabt" ] || missing "wat2wasm $wabt"; then
		for source in ../internal/service/module/testdata/*.wat; do
			wat2wasm -o "$scratch/module.wasm" "$source"
			built "${source%.wat}.wasm"
		done
	fi
	[ "$mode" = verify ] || sha256sum assemblyscript/*/*.wasm rust/conformance/*.wasm >SHA256SUMS
}

# project LANGUAGE writes the template and its copy of the library to $scratch/LANGUAGE.
project() {
	cp -R "$1/template" "$scratch/$1"
	while read -r source destination; do
		mkdir -p "$(dirname "$scratch/$1/$destination")"
		cp -R "$1/$source" "$scratch/$1/$destination"
	done <"$1/template/VENDOR"
}

tests() {
	if have_asc; then
		(cd assemblyscript && asc test/library.ts -O0 -o "$scratch/test.wasm")
		node assemblyscript/drover/run.mjs "$scratch/test.wasm"
		project assemblyscript
		(cd "$scratch/assemblyscript" && npm run -s build && npm test -s)
	fi
	if have_rust; then
		project rust
		cp -R rust/tests "$scratch/rust/drover-service"
		(cd "$scratch/rust" && cargo test --quiet --offline --workspace && make -s)
	fi
}

lint() {
	if have_rust && { cargo clippy --version >/dev/null 2>&1 || missing "clippy and rustfmt"; }; then
		rustfmt --edition 2021 --check rust/src/lib.rs rust/tests/*.rs rust/conformance/lib.rs rust/template/src/lib.rs
		project rust
		(cd "$scratch/rust" && cargo clippy --quiet --offline --workspace --all-targets -- -D warnings)
	fi
	biome=$PWD/../internal/api/ui/web/node_modules/.bin/biome
	if [ -x "$biome" ] || missing "biome: run npm ci in internal/api/ui/web"; then
		(cd assemblyscript && "$biome" ci --error-on-warnings)
	fi
}

case $mode in
build | verify) modules ;;
test) tests ;;
lint) lint ;;
*)
	echo "sdk/build.sh: unknown mode $mode: use no argument, verify, test or lint" >&2
	exit 2
	;;
esac
