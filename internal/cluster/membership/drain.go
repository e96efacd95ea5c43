package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

var errNoSuccessor = errors.New("no other node could take a shard")

// successorTimeout is how long a drain waits for a node that could take a shard. One may be restarting.
const successorTimeout = time.Second

// lastStopTimeout is how long entities get to stop after the node has waited for a peer until the drain's deadline.
const lastStopTimeout = time.Second

// Drainer hands off this node's shards during a graceful shutdown.
type Drainer struct {
	self           sharding.Member
	types          []protocol.RegionInfo
	handoffTimeout time.Duration
	peers          *peers.Peers
	session        Session
	regions        Regions
	calls          caller
	life           Lifecycle
	log            *slog.Logger
}

// caller calls other nodes.
type caller interface {
	Call(ctx context.Context, to sharding.Member, method string, body []byte) ([]byte, error)
}

func newDrainer(c Config) *Drainer {
	return &Drainer{
		self: c.Self, types: c.Types, handoffTimeout: c.File.Sharding.HandoffTimeout, peers: c.Peers,
		session: c.Session, regions: c.Regions, calls: c.Calls, life: c.Life, log: c.Logger,
	}
}

// Drain hands off every shard as long as another node could take one, and then stops the regions.
func (d *Drainer) Drain(ctx context.Context) {
	if ok, _ := d.session.Registered(); !ok {
		d.log.Info("no coordinator knows this node: nothing to hand off")
		for _, t := range d.types {
			d.regions.MarkNoSuccessor(t.Type)
		}
		d.awaitPeers(ctx)
		return
	}
	began, own := time.Now(), volumeOf(d.peers, d.self)
	err := errNoSuccessor
	if d.hasSuccessor() {
		handing, stop := context.WithCancelCause(ctx)
		go d.watchSuccessors(handing, stop)
		err = d.regions.Drain(handing, true)
		stop(nil)
		d.awaitSlowReplicas(ctx)
	}
	sole := d.soleReplicas(own) // only now, because replicas fall behind and catch up during a drain
	if errors.Is(err, errNoSuccessor) {
		d.announce(ctx)
	}
	inTime := ctx.Err() == nil
	d.awaitPeers(ctx)
	if errors.Is(err, errNoSuccessor) {
		d.log.Info("no other node can take a shard: this node's shards stop with it")
		if sole > 0 {
			d.log.Info("this node has the last in-sync replica of some shards: keep its data_dir", "shards", sole)
		}
		err = d.stopInPlace(ctx, inTime)
		d.markUnhosted()
	} else if sole > 0 {
		d.log.Warn("this node has the only replica of some shards: they wait until it is back", "shards", sole,
			"hint", "keep its data_dir, and start it again; drover cluster leave moves its state away for good")
	} else if err == nil {
		d.log.Info("every shard is handed off", "took", time.Since(began).Round(time.Millisecond))
	}
	if err != nil {
		d.log.Warn("the drain was interrupted: the remaining shards fail over once the lease has expired", "error",
			err)
	}
}

// awaitSlowReplicas keeps this node's replicas in service until the slow ones that the leader recalls are in sync.
func (d *Drainer) awaitSlowReplicas(ctx context.Context) {
	for logged := false; d.needsSlowReplica(); logged = true {
		if ctx.Err() != nil {
			d.log.Warn("some shards take no writes until their replicas on a slow node have caught up",
				"hint", "start this node again, or raise shutdown_timeout")
			return
		}
		if !logged {
			d.log.Info("waiting for replicas on a slow node to catch up: min_replicas needs them without this node")
		}
		time.Sleep(pollInterval)
	}
}

func (d *Drainer) needsSlowReplica() bool {
	own := volumeOf(d.peers, d.self)
	for _, t := range d.types {
		var slow []sharding.Incarnation
		for _, m := range d.peers.Registered() {
			if m.Member != d.self && !m.Conditions.Prompt() &&
				!m.Conditions.Has(protocol.FaultPartition, protocol.FaultDisk) &&
				d.peers.IsUp(m.Member) && m.Accepts(t.Type) {
				slow = append(slow, m.Info.Store)
			}
		}
		if len(slow) == 0 {
			continue
		}
		shards, _ := d.regions.Records(t.Type)
		for s := range session.Allocated(shards) {
			c := s.Copies
			if c == nil || c.Min < 2 || len(c.Set) != int(c.Min) || len(c.Set) > t.MostStandbys() || !c.Has(own) {
				continue
			}
			evicted := func(store sharding.Incarnation) bool { return !c.Has(store) }
			if !s.Owner.IsZero() && slices.ContainsFunc(slow, evicted) {
				return true
			}
		}
	}
	return false
}

// announce tells the coordinator that the node drains, although there is nobody to hand off to. It would otherwise
// allocate the stopped shards here again.
func (d *Drainer) announce(ctx context.Context) {
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	_ = d.regions.Drain(canceled, true) // fails at once
}

// stopInPlace stops the regions without a handoff. Tells get all the time that is left. After them, entities that do
// not stop are abandoned once none has stopped or begun a message for handoff_timeout.
func (d *Drainer) stopInPlace(ctx context.Context, inTime bool) error {
	if inTime && errors.Is(ctx.Err(), context.DeadlineExceeded) { // the wait for a peer has used up the time
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), lastStopTimeout)
		defer cancel()
	}
	stopping, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go func() {
		tick := time.NewTicker(pollInterval)
		defer tick.Stop()
		left, last := d.entities(), time.Now()
		waiting, _ := d.regions.Budget().Used()
		for {
			select {
			case <-stopping.Done():
				return
			case <-tick.C:
			}
			before := waiting
			waiting, _ = d.regions.Budget().Used()
			if now := d.entities(); now != left || waiting < before || d.regions.HasTells() {
				left, last = now, time.Now()
			} else if time.Since(last) > d.handoffTimeout {
				stop(fmt.Errorf("no entity has stopped for %s (sharding.handoff_timeout), and %d are left",
					d.handoffTimeout, left))
				return
			}
		}
	}()
	return d.regions.Drain(stopping, false)
}

// entities counts the entities in this node's memory.
func (d *Drainer) entities() (count int) {
	for _, t := range d.types {
		_, entities := d.regions.Size(t.Type)
		count += entities
	}
	return count
}

// watchSuccessors cancels a drain once no node is left to hand off to, as when all nodes shut down together.
func (d *Drainer) watchSuccessors(ctx context.Context, stop context.CancelCauseFunc) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	last := time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if d.hasSuccessor() {
			last = time.Now()
		} else if time.Since(last) > successorTimeout {
			stop(errNoSuccessor)
			return
		}
	}
}

// hasSuccessor reports whether another node could take a shard of this one.
func (d *Drainer) hasSuccessor() bool {
	mine := map[sharding.TypeName]bool{}
	members := d.peers.Registered()
	for _, m := range members {
		if m.Member == d.self {
			for _, t := range m.Hosts {
				mine[t] = true
			}
		}
	}
	for _, m := range members {
		if m.Member.Node == d.self.Node || !d.peers.IsUp(m.Member) {
			continue
		}
		for _, t := range d.types {
			mayInherit := t.Persistence == protocol.PersistEmbedded && slices.Contains(m.Forbidden, t.Type)
			if mine[t.Type] && (m.Accepts(t.Type) || mayInherit && !m.Drains(t.Type)) {
				return true
			}
		}
	}
	return false
}

// volumeOf returns the ID of a member's volume, or zero. The map forgets it if the member's lease expires.
func volumeOf(p *peers.Peers, who sharding.Member) sharding.Incarnation {
	for _, m := range p.Registered() {
		if m.Member == who {
			return m.Info.Store
		}
	}
	return sharding.Incarnation{}
}

// soleReplicas counts the shards whose only running in-sync replica is on this node's volume, whoever owns them.
func (d *Drainer) soleReplicas(own sharding.Incarnation) (count int) {
	names := d.peers.RunningVolumes()
	isElsewhere := func(store sharding.Incarnation) bool { return names[store] != "" && names[store] != d.self.Node }
	for _, t := range embeddedTypes(d.types) {
		shards, _ := d.regions.Records(t)
		for s := range session.Allocated(shards) {
			if c := s.Copies; c == nil && (s.Owner == d.self || s.State == protocol.Waiting && s.Awaits == own) ||
				c != nil && c.Has(own) && !slices.ContainsFunc(c.Set, isElsewhere) {
				count++
			}
		}
	}
	return count
}
