package protocol

import "github.com/droverhq/drover/sharding"

// DropType deletes a type that no node has in its configuration.
type DropType struct {
	Type sharding.TypeName `cbor:"0,keyasint"`
}

// FinishDrop records that the external database has no more rows of the drop at Index.
type FinishDrop struct {
	Type  sharding.TypeName `cbor:"0,keyasint"`
	Index uint64            `cbor:"1,keyasint"`
}

// ForgetNode records that an unregistered node is gone for good, so that it no longer keeps a type in use.
type ForgetNode struct {
	Node sharding.NodeID `cbor:"0,keyasint"`
}

// Drop is the tombstone of the latest drop of a name. It separates the old state from that of a new type of that name.
type Drop struct {
	Type sharding.TypeName `cbor:"0,keyasint"`
	// Index is that of the DropType entry. A replica whose Life is lower belongs to a dropped type.
	Index uint64 `cbor:"1,keyasint"`
	// Fence is above all epochs of the dropped type, and below all of a new one.
	Fence sharding.Epoch `cbor:"2,keyasint"`
	// Pending is set while the external database may have rows of the type. The name cannot be used until then.
	Pending bool `cbor:"3,keyasint,omitempty"`
	// Database is the ID of that database, or zero if the type was not bound to one.
	Database sharding.Incarnation `cbor:"4,keyasint,omitzero"`
}

// RefusedDropped is the code of a Refusal of a node that has a dropped type.
const RefusedDropped = "dropped"
