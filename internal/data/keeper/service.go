package keeper

import "github.com/droverhq/drover/sharding"

// ServiceState is the state of an entity whose commands a service runs. durable.New makes such a kind if it is given
// this type and no parts, and its entities need a Host.Service.
type ServiceState struct {
	Version int    `cbor:"version"`
	JSON    []byte `cbor:"json"`
}

// Batcher is an entity that can handle several requests with one call of its service.
type Batcher interface {
	Keeper
	// HandleBatch is Handle for a message, and for as many of the following requests as the service answers with it.
	// The outcome has the rows, tells and starts of all of them. replies has one element for each of the following
	// requests that was handled.
	//
	// Before it changes anything for n following requests, it calls claim(n). If that returns false, they are gone, and
	// nothing is handled.
	HandleBatch(in sharding.Incoming, following []Following, claim func(n int) bool) (
		out sharding.Outcome, replies []Reply)
}

// Following is an ask or a tell that waits in the mailbox.
type Following struct {
	Context sharding.Context
	Payload []byte
}

// Reply is the part of a sharding.Outcome that goes to the caller.
type Reply struct {
	Reply      []byte
	Err        error
	NotStarted bool // see sharding.Outcome.Unbegun
}
