.PHONY: build
build:
	GOOS=wasip1 GOARCH=wasm go build -trimpath -buildvcs=false -ldflags=-w -buildmode=c-shared -o policy.wasm .
