package transport

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/sharding"
)

// CoordinatorRole is the role of nodes that may be raft servers and lead.
const CoordinatorRole = "coordinator"

// Class says what a connection is for.
type Class uint8

// The classes. They travel in the handshake: numbers are never reused.
const (
	Control Class = 1 // frames: leases, directives, the map
	Data    Class = 2 // frames: messages of entities
	Call    Class = 3 // requests and answers, large ones too
	Raft    Class = 4 // raft's own protocol, between coordinator-capable nodes alone

	Records   Class = 5 // frames: what entities have changed, for the other copies of their shards
	Snapshots Class = 6 // frames: the state of shards, for new copies
	Probes    Class = 7 // frames: health probes, which wait behind nothing
	Leases    Class = 8 // frames: pings and promises of short leases, likewise
	Proxy     Class = 9 // HTTP/1.1: the requests of proxy types, from entry nodes to owners

	LastClass = Proxy
)

func (c Class) String() string {
	switch c {
	case Control:
		return "control"
	case Data:
		return "data"
	case Call:
		return "call"
	case Raft:
		return "raft"
	case Records:
		return "records"
	case Snapshots:
		return "snapshots"
	case Probes:
		return "probes"
	case Leases:
		return "leases"
	case Proxy:
		return "proxy"
	default:
		return fmt.Sprintf("class-%d", uint8(c))
	}
}

func (c Class) valid() bool    { return c >= Control && c <= LastClass }
func (c Class) isStream() bool { return c.valid() && c != Call && c != Raft && c != Proxy }

// maxFrame bounds the frames of a class, in bytes.
func (c Class) maxFrame() int {
	switch c {
	case Control:
		return MaxControlFrame
	case Records, Snapshots:
		return MaxCopyFrame
	}
	return MaxFrame
}

// Versions is the range of wire versions that a node reads.
type Versions struct{ Oldest, Newest uint8 }

// common gives the newest version that both read.
func (v Versions) common(o Versions) (uint8, bool) {
	n := min(v.Newest, o.Newest)
	return n, n >= max(v.Oldest, o.Oldest)
}

// Peer is the authenticated other end of a connection. Its fields come from the handshake, never from a payload.
type Peer struct {
	Member sharding.Member
	// Roles are those of the certificate; without TLS those that the peer claims. Sorted.
	Roles       []string
	Coordinator bool                 // Roles has the coordinator role
	ClusterID   sharding.Incarnation // zero: the peer does not know it yet
	Version     uint8                // newest wire version that both sides read
	Addr        string               // where the peer listens, by its own account; may be empty
	Remote      string               // address of the other end of the connection
}

func (p Peer) hasRole(role string) bool { return slices.Contains(p.Roles, role) }
