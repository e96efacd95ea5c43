// Package gossip is the only importer of Serf. It turns gossip into sorted membership events: who is there, at which
// addresses, under which incarnation, how far away. All of it is a hint: ownership is decided by the
// coordinator and the leases.
//
// Goroutines, which end with Close: one calls Config.OnChange, one reads Serf's events, one looks for members that are
// missing (remember.go), one mends what Serf has wrong (mend.go), and two read the sockets (net.go). Each try to join
// has one, whose connections Close ends.
package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"

	"github.com/droverhq/drover/internal/base/iolock"
	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/net/reach"
	"github.com/droverhq/drover/sharding"
)

// Status is Serf's word on a member.
type Status uint8

// The statuses.
const (
	Up Status = iota
	Leaving
	Left
	Failed
)

// String gives the status as users see it.
func (s Status) String() string {
	switch s {
	case Up:
		return "up"
	case Leaving:
		return "leaving"
	case Left:
		return "left"
	case Failed:
		return "failed"
	}
	return "unknown"
}

// Coordinate is a Serf network coordinate, in seconds. Zero Vec: not known.
type Coordinate struct {
	Vec                       []float64
	Error, Adjustment, Height float64
}

// Info is what a node tells of itself in its tags (512 bytes encoded).
type Info struct {
	Incarnation sharding.Incarnation
	ClusterID   sharding.Incarnation // zero until the node belongs to a cluster
	Server      sharding.Incarnation // its raft server's UUID; zero: no coordinator role
	Transport   string               // host:port
	HTTP        string
	Roles       []string
	Zone        string
	Version     string
	Expect      int  // how many found a cluster with it, while it waits for them; else 0
	Waits       bool // belongs to no cluster, and founds none but on promises (package bootstrap)
	Departed    bool // it has left for good, and may be forgotten once it has exited
	Tags        map[string]string
}

// Member is one node as gossip knows it.
type Member struct {
	Name   sharding.NodeID
	Status Status
	Gossip string // host:port
	Info
}

// Identity gives the process that this member is.
func (m Member) Identity() sharding.Member {
	return sharding.Member{Node: m.Name, Incarnation: m.Incarnation}
}

// Config opens a Cluster.
type Config struct {
	Name sharding.NodeID
	Bind string // host:port
	// Advertise is the IP address that others reach Bind at, with a port or without; empty: Bind itself.
	Advertise string
	Keys      [][]byte
	Join      []string
	Resolver  reach.Resolver // of the names in Join and Bind; nil: the machine's
	Network   reach.Network  // nil: the machine's
	Info      Info
	// Snapshot is a file in which the members are remembered, so that a node
	// that restarts finds them without a join address. Empty: none.
	Snapshot string
	// Remember is a file with the gossip addresses of all members, those that have left too. Empty: none.
	Remember string
	Logger   *slog.Logger
	// OnChange is called, from one goroutine, with all members sorted by name whenever anything about them changed.
	OnChange func([]Member)
	// OnStranger is called when a node of another cluster has wanted to merge, with those members of that cluster that
	// live by its word. It must not block.
	OnStranger func(its []Member)
	// ReclaimAfter is how long a failed node's name stays with its old address; default 3 s.
	ReclaimAfter time.Duration
	// LostAfter is how long Serf keeps a failed or left member in its list and looks for a failed one; default 24 h.
	LostAfter time.Duration
	// Fast makes failure detection several times quicker, and the look for missing members, for tests.
	Fast bool
	cut  func(address string) bool // in tests: nothing is sent there
}

// OtherClusterError says that a node of another cluster answered.
type OtherClusterError struct {
	Node      sharding.NodeID
	Ours, Its sharding.Incarnation
	Address   string
	Former    bool // Node was a member of this cluster before
}

// Error names both clusters and the next step. Nobody is told to delete data: which cluster has what is wanted, an
// operator knows alone.
func (e *OtherClusterError) Error() string {
	if e.Former {
		return fmt.Sprintf("node %q at %s was a member of this cluster (%s) and belongs to another one now (%s): "+
			"this node has the older cluster, so keep its data_dir. On %q, move data_dir away, set gossip.join to a node "+
			"of this cluster, and start it again; if it is to stay in the other one: drover cluster forget %s",
			e.Node, e.Address, e.Ours, e.Its, e.Node, e.Node)
	}
	return fmt.Sprintf("node %q at %s belongs to another cluster (its cluster ID is %s, ours is %s): correct "+
		"gossip.join; if this node is to join that cluster, move its data_dir away first, and keep it until you "+
		"are sure that you do not need its data",
		e.Node, e.Address, e.Its, e.Ours)
}

// KeyError says that a join address uses another gossip key, or one side uses none.
type KeyError struct {
	Address string
	Detail  string
}

// Error names the address and the next step.
func (e *KeyError) Error() string {
	return fmt.Sprintf("%s does not share our gossip key (%s): set the same gossip.keys or gossip.keys_file "+
		"contents on every node", e.Address, e.Detail)
}

// NameTakenError says that a live node at another address has our name.
type NameTakenError struct {
	Name    sharding.NodeID
	Address string
}

// Error names the holder and the next step.
func (e *NameTakenError) Error() string {
	return fmt.Sprintf("the name %q is in use by the node at %s: choose another name, or wait until that node is "+
		"seen as failed", e.Name, e.Address)
}

// Cluster is this node's membership. Its methods may be called from any goroutine.
type Cluster struct {
	hidden atomic.Pointer[map[string]string] // the incarnations of forgotten members, by name; see hide

	cfg    Config
	serf   *serf.Serf
	config *serf.Config // serf's
	events chan serf.Event
	ctx    context.Context // ends with Close
	end    context.CancelFunc
	wg     sync.WaitGroup
	wake   chan struct{}
	limit  logging.Limiter

	keyring    *memberlist.Keyring // nil without encryption
	mismatches mismatches

	confronting chan struct{}   // full: as many are being confronted as may be at a time
	confronted  logging.Limiter // of the addresses

	reclaimAfter time.Duration
	leaveTakes   time.Duration            // at most, from a member's word that it leaves until it is gone
	delegate     memberlist.EventDelegate // Serf's
	amends       atomic.Pointer[[]*memberlist.Node]
	names        atomic.Pointer[map[string]bool] // of the members, as watch saw them last
	joined       atomic.Bool                     // Join has returned nil: seek goes on with its list
	announced    atomic.Bool                     // others know by Serf that this node is here

	announcing iolock.Mutex  // one change of the tags at a time, so that the newest is the last
	speaking   chan struct{} // full: this node says by Serf that it is here, or that it goes

	mu                 sync.Mutex
	info               Info
	bound, advertised  string               // host:port of gossip, once it is bound
	refusals           []error              // the last reasons why merges were refused
	unseen, remembered memory               // see remember.go
	mirrors            map[string]time.Time // addresses at which this node has reached itself
	others             map[string]bool      // addresses of those that a merge has told of, other than this node
	namesakes          map[string]time.Time // addresses of living nodes with this node's name, and when they were met
	belated            map[string]bool      // see cameLeaving
	// A failed predecessor at another address is still known: announce again once its name is free.
	moved bool
}

// Open binds the gossip port and starts membership. It does not join: see Join.
// A port in use is an error that names the address.
func Open(cfg Config) (*Cluster, error) {
	if cfg.Resolver == nil {
		cfg.Resolver = reach.Default
	}
	cfg.Network = cmp.Or(cfg.Network, reach.OS)
	c := &Cluster{cfg: cfg, events: make(chan serf.Event, 256), wake: make(chan struct{}, 1),
		mirrors: map[string]time.Time{}, others: map[string]bool{}, namesakes: map[string]time.Time{},
		belated: map[string]bool{}, confronting: make(chan struct{}, mostConfronts), speaking: make(chan struct{}, 1),
		confronted: logging.Limiter{Every: confrontEvery},
		limit:      logging.Limiter{Every: time.Minute}, info: cfg.Info}
	c.ctx, c.end = context.WithCancel(context.Background())
	sc := serf.DefaultConfig()
	sc.NodeName = string(cfg.Name)
	sc.EventCh = c.events
	sc.Tags = encodeTags(cfg.Info)
	sc.EnableNameConflictResolution = false // a restart at another address must not vote itself down; see guard
	sc.LogOutput = nil
	sc.BroadcastTimeout = 2 * time.Second // of a goodbye: when all nodes end together there is nobody left to hear it
	c.mismatches.log = logging.NewWriter(cfg.Logger, "gossip")
	logger := log.New(&c.mismatches, "", 0)
	sc.Logger = logger
	ml := memberlist.DefaultLANConfig()
	ml.Logger = logger
	ml.LogOutput = nil
	ml.ProbeInterval, ml.ProbeTimeout, ml.SuspicionMult = 500*time.Millisecond, 250*time.Millisecond, 3
	ml.GossipInterval = 100 * time.Millisecond
	c.reclaimAfter = cmp.Or(cfg.ReclaimAfter, 3*time.Second)
	ml.DeadNodeReclaimTime = c.reclaimAfter
	if cfg.Fast {
		ml.ProbeInterval, ml.ProbeTimeout, ml.SuspicionMult = 200*time.Millisecond, 100*time.Millisecond, 5
		ml.GossipInterval = 50 * time.Millisecond
		sc.LeavePropagateDelay = 300 * time.Millisecond
	}
	if len(cfg.Keys) > 0 {
		ring, err := memberlist.NewKeyring(cfg.Keys, cfg.Keys[0])
		if err != nil {
			return nil, fmt.Errorf("gossip.keys: %w", err)
		}
		ml.Keyring = ring
	}
	ml.Merge = guard{c}
	ml.Alive = guard{c}
	sc.MemberlistConfig = ml
	sc.SnapshotPath, sc.RejoinAfterLeave = cfg.Snapshot, true
	if cfg.LostAfter > 0 {
		sc.ReconnectTimeout, sc.TombstoneTimeout, sc.ReapInterval = cfg.LostAfter, cfg.LostAfter, cfg.LostAfter/4
	}
	c.leaveTakes = 2*sc.BroadcastTimeout + time.Second // it tells twice, and others pass it on
	// Not left to Serf, which leaves goroutines behind when it cannot bind.
	transport, err := bind(c.ctx, cfg, logger)
	if err != nil {
		c.end()
		return nil, bindError(cfg.Bind, err)
	}
	ml.Transport = transport
	s, err := serf.Create(sc)
	if err != nil {
		c.end()
		return nil, errors.Join(fmt.Errorf("gossip cannot start: %w", err), transport.Shutdown())
	}
	c.keyring = hideKeyring(sc)
	c.serf, c.config, c.delegate = s, sc, ml.Events
	c.mu.Lock()
	c.bound, c.advertised = transport.at, gossipOf(s.LocalMember())
	c.mu.Unlock()
	if cfg.Remember != "" {
		if c.unseen, err = recall(cfg.Remember); err == nil {
			c.remembered = slices.Clone(c.unseen) // which need not be written again
		} else {
			cfg.Logger.Warn("cannot read the saved member addresses; using only gossip.join", "error", err)
		}
	}
	c.unseen.drop(cfg.Name)
	c.wg.Go(c.listen)
	c.wg.Go(c.watch)
	c.wg.Go(c.seek)
	c.wg.Go(c.mend)
	return c, nil
}

// Members that change are told at once: a new node's address is needed before its first message.
// After atOnce changes in a row there is a pause between them: a peer that changes its tags all
// the time would have every node look for its peers, and register all its shards, as often.
const (
	atOnce = 30
	pause  = 200 * time.Millisecond
)

// listen reads Serf's events. All but what concerns missing members only wakes watch.
func (c *Cluster) listen() {
	for {
		select {
		case <-c.ctx.Done():
			return
		case e := <-c.events:
			c.note(e)
			c.poke()
		}
	}
}

// watch tells of changes: what OnChange gets is the whole, sorted list, so no order of events matters.
func (c *Cluster) watch() {
	c.cfg.OnChange(c.Members())
	tick := sys.NewTicker(5 * time.Second) // coordinates drift, and once in a while an event is lost
	defer tick.Stop()
	var last []Member
	told, budget := time.Now(), atOnce
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-c.wake:
		case <-tick.C:
		}
		now := c.Members()
		c.remember(now)
		if slices.EqualFunc(last, now, sameMember) {
			continue
		}
		last = now
		names := make(map[string]bool, len(now))
		for _, m := range now {
			names[string(m.Name)] = true
		}
		c.names.Store(&names)
		c.cfg.OnChange(now)
		budget = min(budget+int(time.Since(told)/pause), atOnce)
		told = time.Now()
		if budget--; budget > 0 {
			continue
		}
		select {
		case <-c.ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

func sameMember(a, b Member) bool {
	return a.Name == b.Name && a.Status == b.Status && a.Gossip == b.Gossip && a.Incarnation == b.Incarnation &&
		a.ClusterID == b.ClusterID && a.Server == b.Server && a.Transport == b.Transport && a.HTTP == b.HTTP &&
		a.Zone == b.Zone && a.Departed == b.Departed &&
		a.Version == b.Version && a.Expect == b.Expect && a.Waits == b.Waits && slices.Equal(a.Roles, b.Roles) &&
		maps.Equal(a.Tags, b.Tags)
}

// Members gives every member that gossip knows, sorted by name. Members whose tags do not parse are left out.
func (c *Cluster) Members() []Member {
	known := c.serf.Members()
	out := make([]Member, 0, len(known))
	hidden := c.hidden.Load()
	for _, m := range known {
		if hidden != nil && m.Status == serf.StatusLeft && (*hidden)[m.Name] == m.Tags[tagIncarnation] {
			continue
		}
		info, err := decodeTags(m.Tags)
		if err != nil {
			if ok, hidden := c.limit.Pass("tags of " + m.Name); ok {
				c.cfg.Logger.Warn("a member's tags do not parse: it is ignored", "node", m.Name, "error", err,
					"repeated", hidden)
			}
			continue
		}
		out = append(out, Member{Name: sharding.NodeID(m.Name), Status: status(m.Status),
			Gossip: gossipOf(m), Info: info})
	}
	slices.SortFunc(out, func(a, b Member) int { return strings.Compare(string(a.Name), string(b.Name)) })
	return out
}

func gossipOf(m serf.Member) string {
	return net.JoinHostPort(m.Addr.String(), strconv.Itoa(int(m.Port)))
}

func status(s serf.MemberStatus) Status {
	switch s {
	case serf.StatusAlive:
		return Up
	case serf.StatusLeaving:
		return Leaving
	case serf.StatusLeft:
		return Left
	}
	return Failed
}

// Coordinate gives a member's network coordinate, if known.
func (c *Cluster) Coordinate(name sharding.NodeID) (Coordinate, bool) {
	co, ok := c.serf.GetCachedCoordinate(string(name))
	if !ok || co == nil {
		return Coordinate{}, false
	}
	return Coordinate{Vec: slices.Clone(co.Vec), Error: co.Error, Adjustment: co.Adjustment, Height: co.Height}, true
}

// Update changes what this node tells of itself. It returns once the change is on its way.
func (c *Cluster) Update(change func(*Info)) error {
	c.announcing.Lock()
	defer c.announcing.Unlock()
	c.mu.Lock()
	change(&c.info)
	tags := encodeTags(c.info)
	c.mu.Unlock()
	if err := c.serf.SetTags(tags); err != nil {
		return fmt.Errorf("gossip tags: %w", err)
	}
	c.poke()
	return nil
}

func (c *Cluster) poke() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// Forget drops a failed or left member from everybody's list, and nobody looks for it any more.
func (c *Cluster) Forget(name sharding.NodeID) error {
	c.abandon(name)
	err := c.serf.RemoveFailedNodePrune(string(name))
	if err == nil { // those who have it in no list may look for it all the same
		err = c.serf.UserEvent(eventForget, []byte(name), false)
	}
	if err != nil {
		return fmt.Errorf("gossip could not forget %q: %w", name, err)
	}
	c.poke()
	return nil
}

// Close stops membership without a word. OnChange is not called after it has returned.
func (c *Cluster) Close() error {
	c.end()
	err := c.serf.Shutdown()
	c.wg.Wait()
	return err
}

// MaxMembers bounds the members, those that are gone included until Serf lets
// go of them: names cost whoever knows the gossip key nothing.
const MaxMembers = 4096

// guard refuses to merge with another cluster, and lets no second node take a living node's name.
type guard struct{ c *Cluster }

// NotifyMerge implements memberlist.MergeDelegate: called on both sides of a join.
func (g guard) NotifyMerge(nodes []*memberlist.Node) error {
	g.c.noteOthers(nodes)
	for _, n := range nodes {
		if err := g.check(n); err != nil {
			err = g.c.stranger(err, nodes)
			g.c.setRefusal(err)
			return err
		}
	}
	return nil
}

// NotifyAlive implements memberlist.AliveDelegate: word of a node by gossip.
func (g guard) NotifyAlive(n *memberlist.Node) error {
	g.c.amend()
	err := g.check(n)
	if other, ok := errors.AsType[*OtherClusterError](err); ok {
		g.c.Confront(other.Address)
	}
	return err
}

func (g guard) check(n *memberlist.Node) error {
	addr := net.JoinHostPort(n.Addr.String(), strconv.Itoa(int(n.Port)))
	if names := g.c.names.Load(); names != nil && len(*names) >= MaxMembers && !(*names)[n.Name] {
		return fmt.Errorf("node %q at %s: there are %d members, which is the limit", n.Name, addr, MaxMembers)
	}
	tags, err := decodeMeta(n.Meta)
	if err != nil {
		return fmt.Errorf("node %q at %s: %w", n.Name, addr, err)
	}
	info, err := decodeTags(tags)
	if err != nil {
		return fmt.Errorf("node %q at %s: %w", n.Name, addr, err)
	}
	g.c.mu.Lock()
	ours, advertised := g.c.info, g.c.advertised
	g.c.mu.Unlock()
	if !info.ClusterID.IsZero() && !ours.ClusterID.IsZero() && info.ClusterID != ours.ClusterID {
		return &OtherClusterError{Node: sharding.NodeID(n.Name), Ours: ours.ClusterID, Its: info.ClusterID,
			Address: addr}
	}
	if n.Name == string(g.c.cfg.Name) && info.Incarnation != ours.Incarnation && addr != advertised {
		switch n.State {
		case memberlist.StateAlive, memberlist.StateSuspect:
			g.c.noteNamesake(addr)
			return &NameTakenError{Name: g.c.cfg.Name, Address: addr}
		case memberlist.StateDead:
			g.c.mu.Lock()
			g.c.moved = true
			g.c.mu.Unlock()
		}
	}
	return nil
}

// Addr gives the gossip address that is bound, host:port. The others are told Advertised.
func (c *Cluster) Addr() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bound
}

// Advertised gives the gossip address that the others are told, host:port.
func (c *Cluster) Advertised() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.advertised
}
