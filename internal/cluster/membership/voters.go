package membership

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/sharding"
)

const callVoters = "electorate/1" // nothing → VoterSet; to a Raft server

// VoterSet is what only Raft servers know about the cluster: who votes, and what operators have set.
type VoterSet struct {
	Voters []sharding.Incarnation `cbor:"0,keyasint"`
	Paused bool                   `cbor:"1,keyasint"`
	// Millis is the cluster's lease TTL, and Applied the index up to which the server has applied the log.
	Millis  int64  `cbor:"2,keyasint,omitempty"`
	Applied uint64 `cbor:"3,keyasint,omitempty"`
	// Leader is the node that this one follows; empty: it hears of none.
	Leader sharding.NodeID `cbor:"4,keyasint,omitempty"`
	// Names has the node of each of Voters, empty where it is not known.
	Names []sharding.NodeID `cbor:"5,keyasint,omitempty"`
}

// Votes reports whether a Raft server is a voter.
func (e VoterSet) Votes(server sharding.Incarnation) bool {
	return server != (sharding.Incarnation{}) && slices.Contains(e.Voters, server)
}

// lost lists the voters that have come back as different Raft servers, if the rest are not a majority. It returns nil
// while a coordinator is down, because that one may know of other voters.
func (e VoterSet) lost(members []gossip.Member) (names []sharding.NodeID) {
	now := map[sharding.NodeID]sharding.Incarnation{}
	for _, m := range members {
		if m.Server.IsZero() {
			continue
		}
		if m.Status != gossip.Up {
			return nil
		}
		now[m.Name] = m.Server
	}
	for i, name := range e.Names[:min(len(e.Names), len(e.Voters))] {
		if server, up := now[name]; up && server != e.Voters[i] {
			names = append(names, name)
		}
	}
	if 2*(len(e.Voters)-len(names)) > len(e.Voters) {
		return nil
	}
	return names
}

// newerThan reports whether e is known, and more recent than other.
func (e VoterSet) newerThan(other VoterSet) bool {
	return len(e.Voters) > 0 && (len(other.Voters) == 0 || e.Applied > other.Applied)
}

// Voters reports who votes and whether there is a leader. It works on any node, and without a leader.
type Voters struct {
	self      sharding.Member
	server    sharding.Incarnation
	raft      *control.Server
	bootstrap *bootstrapper
	peers     *peers.Peers
	session   Session
	calls     *rpc.Client
	log       *slog.Logger
	selector  selector.Selector // raft.voters

	committed atomic.Uint64 // see NoteCommitted
}

func newVoters(c Config, b *bootstrapper) *Voters {
	v := &Voters{
		self: c.Self, server: c.Server, raft: c.Raft, bootstrap: b, peers: c.Peers, session: c.Session,
		calls: c.Calls, log: c.Logger, selector: c.File.Raft.VoterSelector(),
	}
	c.Mux.Handle(callVoters, v.serve)
	return v
}

// NoteCommitted records the log index of a change that this node has confirmed to an operator. From then on Get
// prefers servers that have applied it.
func (v *Voters) NoteCommitted(index uint64) {
	for old := v.committed.Load(); old < index && !v.committed.CompareAndSwap(old, index); old = v.committed.Load() {
	}
}

// Get returns the voter set from the local Raft server, or else from that of another node. It is empty if none replies
// in time. A server that lags behind NoteCommitted is used only if no other replies.
func (v *Voters) Get(ctx context.Context) VoterSet {
	if v.raft != nil {
		e, err := v.local()
		if err != nil {
			v.log.Debug("the voters are not known", "error", err)
		}
		return e
	}
	var newest VoterSet
	v.askServers(ctx, func(_ sharding.NodeID, e VoterSet) bool {
		if e.newerThan(newest) {
			newest = e
		}
		return len(newest.Voters) > 0 && newest.Applied >= v.committed.Load()
	})
	return newest
}

func (v *Voters) local() (e VoterSet, err error) {
	e.Applied = v.raft.Applied()
	names := map[sharding.Incarnation]sharding.NodeID{}
	v.raft.View(func() {
		s := v.raft.Machine.State()
		for _, put := range s.Servers() {
			names[put.Server] = put.Member.Node
		}
		e.Paused, e.Millis = s.Paused(), s.Settings().LeaseTTL
	})
	if v.HasLeader() {
		leader, _ := v.session.Leader()
		e.Leader = leader.Node
	}
	e.Voters, err = v.raft.VoterIDs()
	v.bootstrap.nameVoters(&e, names)
	return e, err
}

// askServers queries the Raft servers of the other nodes that are up, until take accepts a reply or the time is up.
func (v *Voters) askServers(ctx context.Context, take func(sharding.NodeID, VoterSet) bool) {
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	var servers []sharding.Member
	for _, m := range v.peers.Others() {
		if !m.Server.IsZero() {
			servers = append(servers, m.Identity())
		}
	}
	type answer struct {
		from sharding.NodeID
		VoterSet
	}
	answers := make(chan answer, len(servers))
	for _, to := range servers {
		go func() {
			var e VoterSet
			if err := v.calls.Query(ctx, to, callVoters, nil, &e); err != nil {
				v.log.Debug("a raft server did not report the voters", "of", to, "error", err)
				e = VoterSet{}
			}
			answers <- answer{to.Node, e}
		}()
	}
	for range servers {
		if a := <-answers; take(a.from, a.VoterSet) {
			return
		}
	}
}

// serve replies with the local voter set, which is empty on a node without a Raft server.
func (v *Voters) serve(context.Context, transport.Peer, []byte) ([]byte, error) {
	if v.raft == nil {
		return cbor.Marshal(VoterSet{})
	}
	e, err := v.local()
	if err != nil {
		return nil, err
	}
	return cbor.Marshal(e)
}

// HasLeader reports whether this node hears from a leader, and its Raft server does too.
func (v *Voters) HasLeader() bool {
	if !v.session.Authority().Leads(v.session.Now()) {
		return false
	}
	if v.raft == nil {
		return true
	}
	_, _, ok := v.raft.Leader()
	return ok
}

// isAlone reports whether this coordinator is the only voter and the only member. Nobody else then needs a quorum, or
// could remove its server.
func (v *Voters) isAlone() bool {
	voters, err := v.raft.VoterIDs()
	if err != nil || !slices.Equal(voters, []sharding.Incarnation{v.server}) {
		return false
	}
	isThere := func(m gossip.Member) bool { return m.Name != v.self.Node && m.Status != gossip.Left }
	return !slices.ContainsFunc(v.peers.Members(), isThere)
}
