//go:build !wasm

package pluginapi

import "embed"

// Source is the source of this package, for tools that copy it into a project. It is left out of WebAssembly
// modules.
//
//go:embed *.go
var Source embed.FS
