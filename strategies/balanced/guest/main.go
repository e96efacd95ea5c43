//go:build wasip1

// Command guest is the balanced strategy as a wasm module; strategies/build.sh builds it.
package main

import (
	"runtime/debug"

	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies/balanced"
)

func init() {
	debug.SetGCPercent(-1) // each call starts from the same memory image, so collecting garbage would only cost fuel
	pluginapi.Register(balanced.Strategy{})
}

func main() {}
