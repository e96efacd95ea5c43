// Package builtin holds the entities and the routees that a node offers without any Go code.
package builtin

import (
	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/sharding"
)

// Kinds lists the built-in entities.
func Kinds() []sharding.Kind { return []sharding.Kind{counter(), kv()} }

// orNull lets a read that ignores its message accept null too, as in {"get":null}.
func orNull[S, R any](c durable.Command[S, bool, R]) durable.Command[S, *bool, R] {
	return durable.Command[S, *bool, R](c)
}
