#!/usr/bin/env bash
# Lints the package, checks its types, builds the wheel, installs it outside the checkout and runs the tests there.
# It needs python3 with the venv module (Debian: python3-venv), and writes nothing into the checkout.
#
# The tools come from conda-forge if micromamba is installed, and otherwise from pip. They are kept for the next run.
set -euo pipefail
cd "$(dirname "$0")"

pins=(ruff==0.16.9 mypy==2.3.0 flit-core==4.0.2 pydantic==2.14.1 flask==3.1.3)
tools=${XDG_CACHE_HOME:-$HOME/.cache}/drover/python-tools-$(cksum <<<"${pins[*]}" | cut -d' ' -f1)
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

if [[ ! -e $tools/complete ]]; then
  rm -rf "$tools"
  if command -v micromamba >/dev/null; then
    micromamba create --quiet --yes --prefix "$tools" --channel conda-forge python=3.11 "${pins[@]}"
  else
    python3 -m venv "$tools"
    "$tools/bin/python" -m pip install --quiet "${pins[@]}"
  fi
  touch "$tools/complete"
fi

export PYTHONDONTWRITEBYTECODE=1
unset PYTHONPATH DROVER_SECRET_FILE HOST

"$tools/bin/ruff" check --no-cache .
"$tools/bin/ruff" format --no-cache --check .
"$tools/bin/mypy" --cache-dir "$tools/mypy-cache" drover bench/counter.py template/service.py
"$tools/bin/mypy" --cache-dir "$tools/mypy-cache" conformance/service.py

# The environment below has neither Pydantic nor Flask, which shows that the package does not need them.
"$tools/bin/python" -W error -m unittest tests.test_types tests.test_worker_page

"$tools/bin/python" -c 'import sys, flit_core.buildapi as b; print(b.build_wheel(sys.argv[1]))' "$tmp"
python3 -m venv --without-pip "$tmp/env"
"$tools/bin/python" -m pip --python "$tmp/env/bin/python" install --quiet --no-index "$tmp"/*.whl
test -e "$tmp"/env/lib/python*/site-packages/drover/py.typed

# The copy has no drover/, so the tests can import only the installed package.
mkdir -p "$tmp"/{sdk/python,sdk/conformance,docs/services,docs/workers}
cp -R bench conformance template tests "$tmp/sdk/python"
cp -R ../conformance/*.json ../conformance/workers "$tmp/sdk/conformance"
cp ../../docs/services/python.md "$tmp/docs/services"
cp ../../docs/workers/{libraries,testing}.md "$tmp/docs/workers"
cd "$tmp/sdk/python"
"$tmp/env/bin/python" -W error -m unittest
