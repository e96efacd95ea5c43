// Package bootstrap decides once, among coordinators that start together and have no log yet, which cluster they found:
// its ID and its first voters. It is a pure machine; internal/cluster/membership runs it in a cluster, and package
// simulation in tests.
//
// # The protocol
//
// It is Paxos for a single value, without a fixed list of those who decide. Whoever sees enough others that wait asks
// all of them for a promise, under a ballot of its own. A promise says that nothing of a lower ballot is accepted any
// more. It names what was accepted before, and which coordinators are known. The value of the highest ballot that was
// accepted goes on; only where there is none a new one is made. Expect coordinators that accepted one ballot have
// decided. Each of them tells all the others, so that everybody learns it though the one that asked is gone. Promises
// and acceptances are on disk before they are told.
//
// # The counting
//
// Gossip lists converge late, so that a majority of what one node sees need not meet the majority of what another one
// sees. So the count does not depend on the view:
//   - It takes at least Expect promises, and as many acceptances. Where fewer than twice Expect coordinators start,
//     any two such sets have one in common.
//   - Each one that is up in the view of anybody who promised has promised too. Those that a promise names are asked
//     as well, until nobody names another.
//   - Of those that are away there are fewer than Expect. More could have founded a cluster among themselves.
//
// A server with Expect 1 waits for nobody, and the others let it go first. Those that it sees have to promise and to
// accept all the same: they may have begun before they saw it.
package bootstrap

import (
	"slices"

	"github.com/droverhq/drover/sharding"
)

// MostVoters bounds the first voters of a cluster.
const MostVoters = 5

// Ballot numbers the tries. Two servers never have the same one.
type Ballot struct {
	Round  uint64               `cbor:"0,keyasint" json:"round"`
	Server sharding.Incarnation `cbor:"1,keyasint" json:"server"`
}

// Compare orders ballots: negative where b is lower.
func (b Ballot) Compare(o Ballot) int {
	if b.Round != o.Round {
		if b.Round < o.Round {
			return -1
		}
		return 1
	}
	return slices.Compare(b.Server[:], o.Server[:])
}

// IsZero says that there was no ballot.
func (b Ballot) IsZero() bool { return b == Ballot{} }

// Voter is a raft server, known by the UUID of its data_dir.
type Voter struct {
	Server  sharding.Incarnation `cbor:"0,keyasint" json:"server"`
	Name    sharding.NodeID      `cbor:"1,keyasint" json:"name"`
	Address string               `cbor:"2,keyasint" json:"address"` // of its transport
}

// Founding is what is decided. Each try that makes a new one gives it an ID of its own, so the ID alone tells two
// apart.
type Founding struct {
	Cluster sharding.Incarnation `cbor:"0,keyasint" json:"cluster"`
	Voters  []Voter              `cbor:"1,keyasint" json:"voters"` // an odd number, by name
}

// Has says whether a server is one of the first voters.
func (f Founding) Has(server sharding.Incarnation) bool {
	return slices.ContainsFunc(f.Voters, func(v Voter) bool { return v.Server == server })
}

// State is what has to outlive the process.
type State struct {
	Server   sharding.Incarnation `json:"server"`   // whose promises these are: with a new disk it is another one
	Promised Ballot               `json:"promised"` // nothing lower is accepted
	Accepted Ballot               `json:"accepted"` // zero: nothing was
	Founding Founding             `json:"founding"` // what was accepted, or decided
	Decided  bool                 `json:"decided"`
}

// Seen is a coordinator as another one sees it.
type Seen struct {
	Server  sharding.Incarnation `cbor:"0,keyasint"`
	Name    sharding.NodeID      `cbor:"1,keyasint"`
	Up      bool                 `cbor:"2,keyasint,omitempty"`
	Cluster sharding.Incarnation `cbor:"3,keyasint,omitzero"`  // zero: it belongs to none
	Expect  int                  `cbor:"4,keyasint,omitempty"` // as in Config; 0, and no Cluster: it needs no promises
}

// Config makes a Machine.
type Config struct {
	Self   Voter
	Expect int // how many have to promise; 1: those that are there; 0: this server waits to be taken in
	// NewID makes the ID of a new cluster.
	NewID     func() sharding.Incarnation
	Mutations Mutations
}

// Mutations names the rules that a mutation test can take out.
type Mutations struct {
	Durable bool // a promise is told, and not written down
	Count   bool // a majority of what the asking one sees is enough
	Promise bool // what is below a promised ballot is accepted all the same
}

// Event is what happens to a machine.
type Event interface{ event() }

type (
	// Ticked says that time has passed.
	Ticked struct{}
	// Saw gives all other coordinators that gossip knows, but those that wait to be taken in and found nothing.
	Saw struct{ Others []Seen }
	// Received brings a message, whose sender's name is authenticated.
	Received struct{ Message Message }
	// Belonged says that this server was taken into a cluster otherwise.
	Belonged struct{ Cluster sharding.Incarnation }
)

func (Ticked) event()   {}
func (Saw) event()      {}
func (Received) event() {}
func (Belonged) event() {}

// Command is what a machine wants done. Commands are carried out in order. Where a Save fails, what follows it is
// dropped, and the machine is made anew from the state that was saved last: a failed write is no different from a
// crash.
type Command interface{ command() }

type (
	// Save writes the state down, and returns once it is on disk.
	Save struct{ State State }
	// Send sends a message. It may be lost, come late, or twice.
	Send struct {
		To      sharding.Incarnation
		Message Message
	}
	// Found ends the founding: this server belongs to the cluster, and is one of the first voters where Founding has
	// it.
	Found struct{ Founding Founding }
	// Join ends it likewise: there is a cluster, whose leader will take this server in.
	Join struct{ Cluster sharding.Incarnation }
)

func (Save) command()  {}
func (Send) command()  {}
func (Found) command() {}
func (Join) command()  {}

// Kind says what a message is.
type Kind uint8

// The kinds. Numbers are part of the wire: they are never reused.
const (
	Prepare  Kind = 1 // asks for a promise
	Promise  Kind = 2
	Accept   Kind = 3 // asks to accept Founding
	Accepted Kind = 4 // to all: the sender has accepted Founding
	Refused  Kind = 5 // a higher ballot, Ballot, was promised
	Ask      Kind = 6 // asks for the cluster of who belongs to one
	Decided  Kind = 7 // Founding is decided
	Belongs  Kind = 8 // the sender belongs to Cluster, and does not know how it was founded
)

// Message goes from one machine to another.
type Message struct {
	Kind     Kind                 `cbor:"0,keyasint"`
	From     Voter                `cbor:"1,keyasint"`
	Expect   int                  `cbor:"2,keyasint,omitempty"` // the sender's
	Ballot   Ballot               `cbor:"3,keyasint,omitzero"`
	Last     Ballot               `cbor:"4,keyasint,omitzero"` // of a Promise: under which Founding was accepted
	Founding Founding             `cbor:"5,keyasint,omitzero"`
	Known    []Seen               `cbor:"6,keyasint,omitempty"` // of a Promise: whom the sender sees
	Cluster  sharding.Incarnation `cbor:"7,keyasint,omitzero"`  // of Belongs
}
