#!/usr/bin/env bash
# install-tools.sh [gate] installs the tools of all checks, or only those of the gate, unless they are there. It needs
# Debian 12, root, Go, make and micromamba.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/tools-path.sh

if [[ ${1-gate} != gate ]]; then
  echo "there is no set of tools \"$1\": give no argument, or gate" >&2
  exit 2
fi
if ! command -v micromamba >/dev/null; then
  echo "some tools come from conda-forge, which needs micromamba: install it, and put it in PATH" >&2
  exit 2
fi

debian() {
  local package missing=()
  for package; do
    [[ $(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null) == installed ]] || missing+=("$package")
  done
  ((${#missing[@]})) || return 0
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
}

# conda DIRECTORY PROGRAM PACKAGE... installs what Debian lacks.
conda() { [[ -x /opt/$1/bin/$2 ]] || micromamba create -y -q -p "/opt/$1" -c conda-forge "${@:3}" >/dev/null; }

# download MODULE... fetches what idle pieces need, because a TLS handshake can time out at their priority. The piece
# that needs a module reports it if it is missing.
download() {
  local module
  for module; do go -C "$module" mod download || true; done
}

gate_tools() {
  debian gcc libc6-dev lld cargo rustc rust-clippy rustfmt libstd-rust-dev-wasm32 e2fsprogs mount curl python3 \
    python3-venv openssl
  command -v npm >/dev/null || debian npm
  conda actionlint actionlint actionlint
  local asc=$(sed -n 's/^asc=//p' plugins-examples/build.sh)
  [[ $(asc --version 2>/dev/null) == "Version $asc" ]] ||
    npm install --global --silent --no-audit --no-fund "assemblyscript@$asc" >/dev/null
  make -s node-modules

  go run -n "$(sed -n 's/^LINT *:= //p' Makefile)" >/dev/null 2>&1 || true
  download . scripts/apidiff
  go version
}

other_tools() {
  debian clang wabt wasi-libc libclang-rt-14-dev-wasm32 libc++-14-dev-wasm32 libc++abi-14-dev-wasm32 iproute2 \
    systemd-container postgresql pgbouncer chromium-headless-shell fonts-inter nginx-light prometheus nftables \
    qemu-user-static spin age haproxy
  conda seaweedfs weed seaweedfs
  conda kubernetes helm kubernetes-server=1.34 kubernetes-client=1.34 kubernetes-helm=4 etcd
  download host/bench bench packaging/schema
  GOTOOLCHAIN=$(make -s release-go) go version
}

gate_tools
(($#)) || other_tools
