//go:build !wasm

package pluginapi

import "embed"

// Source is the source of this package, for "drover strategy new": a project carries what it needs of Drover. No guest
// does.
//
//go:embed *.go
var Source embed.FS
