package protocol

import "github.com/droverhq/drover/sharding"

// ServiceCode is one release of a service: a URL or a module. With neither, it is the code in each node's node.toml.
type ServiceCode struct {
	URL    string   `cbor:"0,keyasint,omitempty"`
	Module [32]byte `cbor:"1,keyasint,omitzero"`  // sha256
	Source string   `cbor:"2,keyasint,omitempty"` // the module's file name, for people

	// How the code described itself when it was deployed. Version is that of its state; 0: unknown.
	Name    string `cbor:"3,keyasint,omitempty"`
	Release string `cbor:"4,keyasint,omitempty"`
	Version int    `cbor:"5,keyasint,omitempty"`
}

// ServiceRecord is the code of a type whose entity is a service. The zero value leaves it to node.toml.
type ServiceRecord struct {
	Seq     uint64 `cbor:"0,keyasint,omitempty"` // grows by one with each change
	Changed int64  `cbor:"1,keyasint,omitempty"` // when Active last changed, in ms since 1970

	Active   ServiceCode  `cbor:"2,keyasint,omitzero"`
	Previous *ServiceCode `cbor:"3,keyasint,omitempty"` // what a rollback activates
	Shadow   *ServiceCode `cbor:"4,keyasint,omitempty"`

	Cause   Cause  `cbor:"5,keyasint,omitempty"` // of Active: swap, promote or rollback
	Failure string `cbor:"6,keyasint,omitempty"` // why the rollback to Active was automatic
}

// SetService replaces a type's ServiceRecord, if Record.Seq is one above the present one. With Activates, Changed
// becomes the entry's time; otherwise it stays.
type SetService struct {
	Type      sharding.TypeName `cbor:"0,keyasint"`
	Record    ServiceRecord     `cbor:"1,keyasint"`
	Activates bool              `cbor:"2,keyasint,omitempty"`
	Repeats   bool              `cbor:"3,keyasint,omitempty"` // a swap to the active code, which only describes it anew
}
