package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/net/reach"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const callFormer = "former/1" // a node name, or nothing for the caller's → formerMember

const (
	foreignQueryInterval = time.Second
	foreignQueryPeriod   = 30 * time.Second // the other cluster may be electing a leader
	foreignQueryTimeout  = 3 * time.Second
	livenessTimeout      = time.Second // for a member that may be gone
	maxForeign           = 8           // nodes that are queried
)

// formerMember is the reply to callFormer.
type formerMember struct {
	Known bool `cbor:"0,keyasint"` // the log has a server of that name, and none that is up
}

// DuplicateDetector notices that this node has bootstrapped a second cluster.
//
// That happens if a node loses its disk and is not rediscovered in time. Later the two clusters meet. Whichever
// notices first starts a gossip exchange, which both sides reject, so that both know. Gossip proves nothing, so the
// node that bootstrapped alone asks the nodes it met, over the transport, whether their log has a server with its
// name. Only such an authenticated reply stops it. The older cluster only replies, and never stops.
type DuplicateDetector struct {
	self        sharding.Member
	dir         *datadir.Dir
	raft        *control.Server
	bootstrap   *bootstrapper // nil without the coordinator role
	voters      *Voters
	peers       *peers.Peers
	gossip      Gossip
	transport   Transport
	calls       *rpc.Client
	life        Lifecycle
	onDuplicate func(*DuplicateClusterError)
	log         *slog.Logger
	warnings    logging.Limiter

	ctx    context.Context
	cancel context.CancelFunc
	work   sync.WaitGroup

	mu       sync.Mutex
	querying bool
	foreign  []gossip.Member // nodes of other clusters, most recently met first
}

func newDuplicateDetector(c Config, g Gossip, b *bootstrapper, v *Voters) *DuplicateDetector {
	d := &DuplicateDetector{
		self: c.Self, dir: c.Dir, raft: c.Raft, bootstrap: b, voters: v, peers: c.Peers, gossip: g,
		transport: c.Transport, calls: c.Calls, life: c.Life, onDuplicate: c.OnDuplicate, log: c.Logger,
		warnings: logging.Limiter{Every: time.Minute},
	}
	d.ctx, d.cancel = context.WithCancel(context.Background())
	c.Mux.Handle(callFormer, d.serveFormer)
	return d
}

func (d *DuplicateDetector) close() {
	d.mu.Lock() // no query starts after this
	d.cancel()
	d.mu.Unlock()
	d.work.Wait()
}

// DialedForeign is called when a member's address turns out to belong to a node of another cluster. The node must be
// ready.
func (d *DuplicateDetector) DialedForeign(address string) {
	for _, m := range d.peers.Members() {
		if m.Transport == address && m.Name != d.self.Node {
			d.gossip.Confront(m.Gossip)
		}
	}
}

// MetForeign is called when nodes of another cluster try to merge through gossip.
func (d *DuplicateDetector) MetForeign(its []gossip.Member) {
	if d.bootstrap == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ctx.Err() != nil {
		return
	}
	isMet := func(m gossip.Member) bool {
		return slices.ContainsFunc(its, func(i gossip.Member) bool { return i.Name == m.Name && i.Gossip == m.Gossip })
	}
	d.foreign = append(slices.Clone(its), slices.DeleteFunc(d.foreign, isMet)...)
	d.foreign = d.foreign[:min(maxForeign, len(d.foreign))]
	if d.querying {
		return
	}
	d.querying = true
	d.work.Go(func() {
		d.investigate(d.ctx)
		d.mu.Lock()
		defer d.mu.Unlock()
		d.querying, d.foreign = false, nil
	})
}

// investigate queries the foreign nodes until it is clear whether this node's cluster is a duplicate.
func (d *DuplicateDetector) investigate(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, foreignQueryPeriod)
	defer cancel()
	tick := time.NewTicker(foreignQueryInterval)
	defer tick.Stop()
	for d.life.Await() && d.bootstrap.bootstrappedAlone() {
		for _, m := range d.foreignNodes() {
			of, known := d.WasMemberOf(ctx, m)
			if !known {
				continue
			}
			duplicate := &DuplicateClusterError{
				Node:       d.self.Node,
				Ours:       d.dir.Cluster(),
				Its:        of,
				Member:     m.Name,
				MemberAddr: m.Gossip,
			}
			if d.voters.isAlone() {
				d.onDuplicate(duplicate)
			} else if ok, _ := d.warnings.Pass("second " + of.String()); ok { // others rely on it by now
				d.log.Warn("there are two clusters: "+duplicate.Error(), "hint", duplicate.Hint())
			}
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (d *DuplicateDetector) foreignNodes() []gossip.Member {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.foreign)
}

// WasMemberOf asks a node of another cluster whether its log has a server with this node's name. It also returns the
// ID of that cluster.
func (d *DuplicateDetector) WasMemberOf(ctx context.Context, m gossip.Member) (of sharding.Incarnation, known bool) {
	ctx, cancel := context.WithTimeout(ctx, foreignQueryTimeout)
	defer cancel()
	var f formerMember
	peer, err := d.calls.QueryForeign(ctx, transport.Target{Member: m.Identity(), Addr: m.Transport}, callFormer, &f)
	if err != nil {
		d.log.Debug("a node of another cluster did not report whether this node is its member", "node", m.Name,
			"error", err)
		return of, false
	}
	return peer.ClusterID, f.Known && !peer.ClusterID.IsZero() && peer.ClusterID != d.dir.Cluster()
}

// serveFormer replies whether the log has a server with the given name while no member of that name is up. A node
// without a log forwards the call to the leader.
func (d *DuplicateDetector) serveFormer(ctx context.Context, from transport.Peer, body []byte) ([]byte, error) {
	name := cmp.Or(sharding.NodeID(body), from.Member.Node)
	if d.raft == nil {
		return d.calls.CallLeader(ctx, callFormer, []byte(name), rpc.Policy{Check: "drover cluster members"})
	}
	var f formerMember
	d.raft.View(func() {
		f.Known = slices.ContainsFunc(d.raft.Machine.State().Servers(), func(s protocol.PutServer) bool {
			return s.Member.Node == name
		})
	})
	m, seen := d.peers.Named(name)
	f.Known = f.Known && !(seen && m.Status == gossip.Up && !d.isReplaced(ctx, m))
	return cbor.Marshal(f)
}

// isReplaced reports whether a member is gone although gossip lists it as up, because another process now has its name
// and address. A member that does not reply at all may only be partitioned.
func (d *DuplicateDetector) isReplaced(ctx context.Context, m gossip.Member) bool {
	ctx, cancel := context.WithTimeout(ctx, livenessTimeout)
	defer cancel()
	err := d.transport.Check(ctx, transport.Target{Member: m.Identity(), Addr: m.Transport})
	_, isOther := errors.AsType[*transport.NameMismatchError](err)
	return isOther || reach.Refused(err)
}

// DuplicateClusterError reports that this node lost its disk and bootstrapped a second cluster.
type DuplicateClusterError struct {
	Node       sharding.NodeID // this one
	Ours       sharding.Incarnation
	Its        sharding.Incarnation
	Member     sharding.NodeID // of the older cluster
	MemberAddr string          // of its gossip
}

// Error describes both clusters.
func (e *DuplicateClusterError) Error() string {
	return fmt.Sprintf("this node bootstrapped its own cluster (%s), while node %q at %s belongs to cluster %s, "+
		"which has a member named %q: this node was started with an empty data_dir and without gossip.join",
		e.Ours, e.Member, e.MemberAddr, e.Its, e.Node)
}

// Hint returns the next step.
func (e *DuplicateClusterError) Hint() string {
	return fmt.Sprintf("to be a member of that cluster again, move this node's data_dir away and start it with "+
		"gossip.join = [%q]; if it is meant to be a cluster of its own, run `drover cluster forget %s` in the other "+
		"one, or choose another name",
		e.MemberAddr, e.Node)
}
