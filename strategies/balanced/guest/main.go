//go:build wasip1

// Command guest is the balanced strategy as a wasm module; strategies/build.sh builds it.
package main

import (
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies/balanced"
)

func init() { pluginapi.Register(balanced.Declared{}) }

func main() {}
