// Package drover only holds source code for the command line. The API is in the packages node, durable, sharding and
// their neighbours.
package drover

import "embed"

// ServiceSource has the packages that a service in Go needs, which "drover service new" copies into a project. Only
// the module's root can embed them all without making each of them carry its own source.
//
//go:embed LICENSE durable/*.go durable/service/*.go durable/durabletest/*.go sharding/*.go sharding/jsonvalue/*.go
//go:embed internal/base/jsonscan/*.go internal/data/codec/*.go internal/data/keeper/*.go
//go:embed internal/service/contract/*.go
var ServiceSource embed.FS
