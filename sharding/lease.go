package sharding

import "context"

// Lease says whether this node may act for an entity, under the epoch in which the lease was obtained. The runtime
// checks it before each message and each reply. An entity checks it in work that outlives a message, such as a
// goroutine that serves a connection. It may be kept, and used from any goroutine.
//
// A process can pause just after a check, so a write to another system still needs Context.Epoch as a fencing token.
type Lease interface {
	// Held reports whether no other node can be serving the entity now. False may be temporary: an idle node renews
	// its lease only when it is checked, and a suspended shard can resume.
	Held() bool
	// Wait returns nil as soon as the lease is held. It returns the error of ctx if that ends first, and
	// ErrUnavailable once the entity's shard has left this node or the entity has left its shard.
	Wait(ctx context.Context) error
}

// LeaseOf returns the lease of the entity that was given ctx. It is nil if ctx does not come from a node. A test can
// supply its own as the context's value for the key (*Lease)(nil).
func LeaseOf(ctx Context) Lease {
	lease, _ := ctx.Value((*Lease)(nil)).(Lease)
	return lease
}
