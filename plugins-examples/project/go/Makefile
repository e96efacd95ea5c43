DROVER ?= drover
# A workspace around this folder need not know of it.
export GOWORK = off

.PHONY: all build test compiler
.NOTPARALLEL:

# A node may watch my-strategy.wasm, so only a module that has passed its tests gets that name.
all: test
	@cp build/my-strategy.wasm build/tested.wasm && mv build/tested.wasm my-strategy.wasm

build: compiler
	@mkdir -p build
	GOOS=wasip1 GOARCH=wasm go build -trimpath -buildvcs=false -ldflags=-w -buildmode=c-shared \
	  -o build/my-strategy.wasm ./guest

test: drover/host build
	go test -trimpath -vet=off ./...
	"$(DROVER)" strategy test build/my-strategy.wasm scenarios --strict

# Git ignores the test harness, so a new clone lacks it. Another release's harness may need newer modules.
drover/host: | compiler
	"$(DROVER)" strategy vendor
	@go list -mod=mod -deps -test ./... >/dev/null

compiler:
	@go list -m >/dev/null || { echo 'Go 1.26 or later is needed: https://go.dev/dl'; exit 1; }
