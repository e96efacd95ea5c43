DROVER ?= drover
# A workspace around this folder need not know of it.
export GOWORK = off

define COMPILE
GOOS=wasip1 GOARCH=wasm go build -trimpath -buildvcs=false -ldflags=-w -buildmode=c-shared \
  -o build/my-strategy.wasm ./guest
endef
UNIT_TESTS = go test -trimpath -vet=off ./...
# Only a project that has asked for the test harness, with "drover strategy vendor --harness", requires wazero.
HARNESS = $(if $(shell grep -s wazero drover/go.mod),drover/host)

# Git ignores the test harness, so a new clone lacks it. Another release's harness may need newer modules.
drover/host:
	"$(DROVER)" strategy vendor
	@go list -mod=mod -deps -test ./... >/dev/null

compiler:
	@go list -m >/dev/null || { echo 'Go 1.26 or later is needed: https://go.dev/dl'; exit 1; }
