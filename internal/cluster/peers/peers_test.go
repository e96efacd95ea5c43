package peers

import (
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/cluster/consensus"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/router"
	"github.com/droverhq/drover/sharding"
)

// parts note what they are told last.
type parts struct {
	mu       sync.Mutex
	targets  []transport.Target
	routees  []router.Member
	servers  []consensus.Server
	statuses map[sharding.Member]coordinator.MemberStatus
	lost     []sharding.Member
	renewed  int
	overlaps int // how often two told at once
}

func (p *parts) SetPeers(t []transport.Target) { p.note(func() { p.targets = t }) }
func (p *parts) SetMembers(m []router.Member)  { p.note(func() { p.routees = m }) }
func (p *parts) SetKnown(s []consensus.Server) {
	p.note(func() { p.servers = s })
}
func (p *parts) MembershipChanged()     { p.note(func() { p.renewed++ }) }
func (p *parts) Gone(m sharding.Member) { p.note(func() { p.lost = append(p.lost, m) }) }
func (p *parts) Post(ev coordinator.Event) {
	seen := ev.(coordinator.MemberSeen)
	p.note(func() { p.statuses[seen.Member] = seen.Status })
}

func (p *parts) note(what func()) {
	alone := p.mu.TryLock()
	if !alone {
		p.mu.Lock()
		p.overlaps++
	}
	defer p.mu.Unlock()
	runtime.Gosched() // lets others speak meanwhile
	what()
}

func (p *parts) audience() Audience {
	return Audience{
		Transport:   p,
		Regions:     p,
		Routers:     p,
		Coordinator: p,
		Coordinate:  func(sharding.NodeID) (c gossip.Coordinate, known bool) { return c, false },
	}
}

func (p *parts) addresses() map[sharding.NodeID]string {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := map[sharding.NodeID]string{}
	for _, t := range p.targets {
		out[t.Member.Node] = t.Addr
	}
	return out
}

func (p *parts) routed() (names []sharding.NodeID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.routees {
		names = append(names, m.Node)
	}
	return names
}

// member is a coordinator as gossip has it.
func member(name sharding.NodeID, s gossip.Status) gossip.Member {
	return gossip.Member{Name: name, Status: s, Info: gossip.Info{
		Incarnation: sharding.NewIncarnation(),
		Server:      sharding.NewIncarnation(),
		Transport:   string(name) + ":1",
	}}
}

// with gives the same process under another status.
func with(m gossip.Member, s gossip.Status) gossip.Member {
	m.Status = s
	return m
}

// record is a member's registration, at another address than gossip's.
func record(m gossip.Member) protocol.MemberRecord {
	return protocol.MemberRecord{
		Member: m.Identity(),
		Info:   protocol.NodeInfo{Address: string(m.Name) + ":2", Server: m.Server},
	}
}

// trio is a node that has told its parts of two others, all registered.
func trio(t *testing.T) (p *Peers, told *parts, a, b, c gossip.Member) {
	t.Helper()
	a, b, c = member("a", gossip.Up), member("b", gossip.Up), member("c", gossip.Up)
	told = &parts{statuses: map[sharding.Member]coordinator.MemberStatus{}}
	p = New(a.Identity())
	p.TellTo(told.audience())
	p.HearGossip([]gossip.Member{a, b, c})
	p.HearCoordinator([]protocol.MemberRecord{record(a), record(b), record(c)})
	require.Equal(t, []sharding.NodeID{"a", "b", "c"}, told.routed())
	return p, told, a, b, c
}

// What is heard before the parts stand is told to them once they do.
func TestNothingIsLostBeforeThePartsStand(t *testing.T) {
	a, b := member("a", gossip.Up), member("b", gossip.Up)
	p := New(a.Identity())
	p.HearGossip([]gossip.Member{a, b})
	p.HearCoordinator([]protocol.MemberRecord{record(a), record(b)})
	told := &parts{statuses: map[sharding.Member]coordinator.MemberStatus{}}
	p.TellTo(told.audience())
	assert.Equal(t, map[sharding.NodeID]string{"b": "b:1"}, told.addresses())
	assert.Equal(t, []sharding.NodeID{"a", "b"}, told.routed())
	assert.Equal(t, coordinator.MemberUp, told.statuses[b.Identity()])
	assert.Len(t, told.servers, 2)
	assert.Equal(t, 1, told.renewed)
}

// The coordinator's word and gossip's come in any order. A shard may be on a node that gossip has not told of yet.
func TestRegisteredBeforeGossipTells(t *testing.T) {
	p, told, a, b, _ := trio(t)
	d := member("d", gossip.Up)
	p.HearCoordinator([]protocol.MemberRecord{record(a), record(b), record(d)})
	assert.Equal(t, "d:2", told.addresses()["d"])
	assert.NotContains(t, told.routed(), d.Name, "a router waits for gossip's word")
	p.HearGossip([]gossip.Member{a, b})
	assert.Equal(t, "d:2", told.addresses()["d"], "gossip, which does not know of it yet, takes nothing away")
	p.HearGossip([]gossip.Member{a, b, d})
	assert.Equal(t, "d:1", told.addresses()["d"])
	assert.Contains(t, told.routed(), d.Name)
}

// Who ends in order gets no new messages and still answers what it was asked, until its last stream ends.
func TestDepartedAnswersUntilItsStreamsEnd(t *testing.T) {
	p, told, a, b, c := trio(t)
	p.HearStream(c.Identity(), transport.In, true)
	p.HearStream(c.Identity(), transport.Out, true)
	p.HearGossip([]gossip.Member{a, b, with(c, gossip.Left)})
	assert.Equal(t, []sharding.NodeID{"a", "b"}, told.routed())
	p.HearCoordinator([]protocol.MemberRecord{record(a), record(b)})
	assert.Contains(t, told.addresses(), c.Name)
	p.HearStream(c.Identity(), transport.In, false)
	assert.Empty(t, told.lost, "it may still answer")
	p.HearStream(c.Identity(), transport.Out, false)
	assert.Equal(t, []sharding.Member{c.Identity(), c.Identity()}, told.lost, "the routers and the regions know")
	assert.NotContains(t, told.addresses(), c.Name)
}

// Who is killed has departed once the coordinator gives it up. Nothing comes from it though its stream seems to stand.
func TestKilledIsGoneWithItsRegistration(t *testing.T) {
	p, told, a, b, c := trio(t)
	p.HearStream(c.Identity(), transport.In, true)
	p.HearGossip([]gossip.Member{a, b, with(c, gossip.Failed)})
	assert.Contains(t, told.routed(), c.Name, "it may be back")
	assert.True(t, told.routees[2].Suspect)
	assert.Empty(t, told.lost)
	p.HearCoordinator([]protocol.MemberRecord{record(a), record(b)})
	assert.Contains(t, told.lost, c.Identity())
}

// A node that ends sends messages for routees elsewhere.
func TestRetiredTakesNothingNew(t *testing.T) {
	p, told, _, _, _ := trio(t)
	p.Retire()
	assert.Equal(t, []sharding.NodeID{"b", "c"}, told.routed())
}

// The reconciler of raft hears since when a server is away, and who leaves or ends. That goes with the member.
func TestServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, told, a, b, c := trio(t)
		server := func(m gossip.Member) consensus.Server {
			i := slices.IndexFunc(told.servers, func(s consensus.Server) bool { return s.ID == m.Server })
			require.GreaterOrEqual(t, i, 0)
			return told.servers[i]
		}
		p.TellServers()
		assert.Equal(t, consensus.Server{ID: b.Server, Address: "b:2", Up: true, Registered: true}, server(b))

		failed := with(b, gossip.Failed)
		p.HearGossip([]gossip.Member{a, failed, c})
		time.Sleep(time.Minute)
		p.HearGossip([]gossip.Member{a, failed, c})
		assert.Equal(t, time.Minute, server(b).Gone, "hearing it again begins nothing anew")
		p.HearGossip([]gossip.Member{a, b, c})
		assert.Zero(t, server(b).Gone)

		cut := record(b)
		cut.Conditions = protocol.Conditions{{Fault: protocol.FaultPartition, FromLeader: true}}
		noLog := record(b)
		noLog.Conditions = protocol.Conditions{{Fault: protocol.FaultDisk, OfLog: true}}
		for i, records := range [][]protocol.MemberRecord{{record(a), cut}, {record(a), noLog}, {record(a)}} {
			p.HearCoordinator(records)
			p.TellServers()
			time.Sleep(time.Minute)
			p.TellServers()
			assert.Equal(t, time.Duration(i+1)*time.Minute, server(b).CutOff)
		}
		p.HearCoordinator([]protocol.MemberRecord{record(a), record(b), record(c)})
		p.TellServers()
		assert.Zero(t, server(b).CutOff)

		p.SetEnding(b.Identity())
		p.SetLeaving([]sharding.Member{c.Identity()}, true)
		assert.True(t, server(b).Ending)
		assert.True(t, server(c).Leaving)
		assert.True(t, p.LeavesRaft(c.Identity()))
		p.SetLeaving([]sharding.Member{c.Identity()}, false)
		assert.False(t, server(c).Leaving)

		p.SetLeaving([]sharding.Member{c.Identity()}, true)
		p.HearGossip([]gossip.Member{a, failed})
		p.HearGossip([]gossip.Member{a})
		assert.Empty(t, p.leaving)
		assert.Empty(t, p.ending)
		assert.Empty(t, p.away)
	})
}

// A coordinator is looked for while it is away, or just after a connection to it broke, unless another has its place.
func TestMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _, a, b, c := trio(t)
		assert.Empty(t, p.Missing())
		p.HearBreak(b.Identity())
		assert.Equal(t, []gossip.Member{b}, p.Missing())
		time.Sleep(suspectFor + 1)
		assert.Empty(t, p.Missing(), "it was the network")

		left, successor := with(c, gossip.Left), member("d", gossip.Up)
		p.HearGossip([]gossip.Member{a, b, left})
		assert.Equal(t, []gossip.Member{left}, p.Missing())
		successor.Transport = c.Transport
		p.HearGossip([]gossip.Member{a, b, left, successor})
		assert.Empty(t, p.Missing())
	})
}

// Questions are answered from the newest word, by the process and not by the name alone.
func TestQuestions(t *testing.T) {
	p, _, a, b, c := trio(t)
	former := sharding.Member{Node: b.Name, Incarnation: sharding.NewIncarnation()}
	assert.True(t, p.IsUp(b.Identity()))
	assert.False(t, p.IsUp(former))
	away := with(c, gossip.Failed)
	p.HearGossip([]gossip.Member{a, b, away})
	assert.False(t, p.IsUp(c.Identity()))
	assert.Equal(t, []gossip.Member{b}, p.Others())
	assert.Equal(t, 2, p.CountUp([]sharding.Incarnation{a.Server, b.Server, c.Server}))
	m, known := p.Running(c.Server)
	assert.True(t, known)
	assert.Equal(t, away, m)
	_, known = p.Named("nobody")
	assert.False(t, known)
}

// Whatever speaks at once, each part hears the newest word last.
func TestNewestWordIsLast(t *testing.T) {
	a := member("a", gossip.Up)
	told := &parts{statuses: map[sharding.Member]coordinator.MemberStatus{}}
	p := New(a.Identity())
	p.TellTo(told.audience())
	var speakers sync.WaitGroup
	for range 200 {
		b, c := member("b", gossip.Up), member("c", gossip.Up)
		speakers.Go(func() { p.HearGossip([]gossip.Member{a, b, c}) })
		speakers.Go(func() { p.HearCoordinator([]protocol.MemberRecord{record(a), record(b), record(c)}) })
		speakers.Go(func() { p.HearStream(b.Identity(), transport.In, true) })
		speakers.Go(func() { p.HearStream(b.Identity(), transport.In, false) })
		speakers.Go(p.TellServers)
		speakers.Go(func() { p.IsUp(b.Identity()) })
		speakers.Wait()
		require.Equal(t, p.targets(), told.targets)
		require.Equal(t, p.routees(), told.routees)
		require.Zero(t, told.overlaps)
	}
}
