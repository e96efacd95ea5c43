package node

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/net/mapframe"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/strategy/registry"
	"github.com/droverhq/drover/internal/strategy/swap"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// absurd gives at least one message of every kind, with fields that no node in order would send. me sends them; other
// is a node that it is not.
func absurd(me, other sharding.Member) []protocol.Message {
	const most = math.MaxUint64
	nobody := sharding.Member{
		Node:        sharding.NodeID(strings.Repeat("n", protocol.MaxName)),
		Incarnation: sharding.NewIncarnation(),
	}
	rev := sharding.Revision{Term: most, Index: most}
	record := protocol.ShardRecord{
		Shard:   math.MaxUint32,
		State:   255,
		Owner:   me,
		Epoch:   most,
		Granted: most,
		Target:  nobody,
		Source:  other,
		Chain:   most,
	}
	stolen := protocol.ShardRecord{Shard: 1, State: protocol.Homed, Owner: me, Epoch: 1 << 40, Granted: 1}
	every := make([]protocol.ShardEpoch, numShards)
	for i := range every {
		every[i] = protocol.ShardEpoch{Shard: sharding.ShardID(i), Epoch: 1}
	}
	id := strings.Repeat("\xff", sharding.MaxEntityID)
	deliver := func(change func(*protocol.Deliver)) protocol.Message {
		// Its shard is not that of its entity: whatever else is wrong, nothing of it may begin.
		d := &protocol.Deliver{
			Type:    "ledger",
			Shard:   (sharding.ShardOf(id, numShards) + 1) % numShards,
			Sender:  me,
			Seq:     1,
			Entity:  id,
			Payload: []byte("\x00junk"),
		}
		change(d)
		return d
	}
	return []protocol.Message{
		&protocol.Register{
			Info:  protocol.NodeInfo{Address: strings.Repeat("a", 1<<20)},
			Owned: []protocol.TypeShards{{Type: "ledger", Shards: every}},
		},
		&protocol.Register{
			Info:       protocol.NodeInfo{MinWire: 200, MaxWire: 201},
			Supersedes: []sharding.Incarnation{other.Incarnation},
			Applied:    rev,
		},
		&protocol.Renew{
			Seq:     most,
			SentAt:  math.MinInt64,
			Applied: rev,
			Load:    &protocol.NodeLoad{Shards: make([]protocol.ShardLoad, 10_000)},
		},
		&protocol.Stopping{Types: []sharding.TypeName{"ledger", "", "nope"}},
		&protocol.Stopping{},
		&protocol.GetShardHome{Type: "ledger", Shards: []sharding.ShardID{1, 1, math.MaxUint32}},
		&protocol.GetShardHome{Type: "nope", Shards: make([]sharding.ShardID, 100_000)},
		&protocol.HandOffComplete{
			Type:    "ledger",
			Shard:   1,
			Epoch:   1,
			Senders: []protocol.SenderSeq{{Sender: other, Seq: most}},
		},
		&protocol.HandOffComplete{Type: "ledger", Shard: math.MaxUint32, Epoch: most},
		&protocol.HandOffRefused{Type: "ledger", Shard: 1, Asked: most, Owner: me, Epoch: most},
		&protocol.ShardsStopped{Type: "ledger", Shards: every},
		&protocol.ChangeSets{Type: "ledger", Changes: []protocol.SetChange{{Epoch: 1}, {Shard: 1 << 31}}},
		&protocol.AdvanceSplits{Type: "ledger", Steps: []protocol.SplitStep{
			{Child: 1, Epoch: 1, To: protocol.SplitSwitched},
			{Child: math.MaxUint32, Epoch: most, To: protocol.SplitFilling},
			{To: math.MaxUint8},
		}},
		&protocol.AdvanceSplits{Type: "nope", Steps: []protocol.SplitStep{{To: protocol.SplitFilling}}},
		&protocol.LeaseRevoked{Member: me, Fence: most, Version: most},
		&protocol.RevokeLease{Term: most, Member: nobody, Fence: most},
		&protocol.AskIdle{Term: most, Type: "ledger", Shards: every, Returns: every},
		&protocol.ShardsIdle{Type: "ledger", Idle: every, InUse: []protocol.ShardInUse{{Shard: math.MaxUint32}}},
		&protocol.HealthReport{
			Links: []protocol.LinkReport{{Peer: me, Silent: true},
				{Peer: nobody, Lossy: true, Late: math.MaxUint8}},
			SyncMicros:   most,
			Dependencies: []protocol.DependencyReport{{Type: "nope", Error: "x"}, {IdleMillis: math.MaxUint32}},
		},
		&protocol.Strays{Type: "ledger", Copies: []protocol.Stray{{Epoch: 1}, {Shard: 1 << 31, At: 1 << 60}}},
		&protocol.ShardStarted{
			Type:   "ledger",
			Shards: append(every[:1:1], protocol.ShardEpoch{Shard: math.MaxUint32, Epoch: most}),
		},
		&protocol.RegisterAck{
			Term:      most,
			ClusterID: sharding.NewIncarnation(),
			Revision:  rev,
			LeaseTTL:  math.MinInt64,
			Refused:   []protocol.Refusal{{Type: "ledger"}},
		},
		&protocol.LeaseAck{Term: most, Seq: 1, SentAt: math.MaxInt64, Revision: rev, TTL: math.MaxInt64},
		&protocol.ShardMapUpdate{
			Term: most,
			To:   rev,
			Full: true,
			Part: math.MaxUint32,
			More: true,
			Gone: []sharding.Member{other},
			Types: []protocol.TypeDelta{
				{Type: "ledger", NumShards: math.MaxUint32, Shards: []protocol.ShardRecord{record, stolen}},
			},
		},
		&protocol.ShardHome{Term: most, Type: "ledger", Shard: stolen},
		&protocol.StartShard{
			Term:    most,
			Type:    "ledger",
			Shard:   record,
			Handed:  true,
			Senders: []protocol.SenderSeq{{Sender: nobody, Seq: most}},
		},
		&protocol.HandOff{Term: most, Type: "ledger", Shard: 1, Epoch: 1},
		&protocol.KillShard{Term: most, Type: "ledger", Shard: 1, Epoch: most},
		&protocol.Leading{Term: most},
		deliver(func(*protocol.Deliver) {}),
		deliver(func(d *protocol.Deliver) { d.Seq, d.Hops, d.Epoch = most, 255, most }),
		deliver(func(d *protocol.Deliver) { d.Shard = math.MaxUint32 }),
		// in another's name
		deliver(func(d *protocol.Deliver) { d.Shard, d.Sender = sharding.ShardOf(id, numShards), other }),
		deliver(func(d *protocol.Deliver) { d.Shard, d.Seq = sharding.ShardOf(id, numShards), 0 }),
		deliver(func(d *protocol.Deliver) { d.Type, d.Mode, d.Ask, d.Sender = "nope", protocol.Ask, 1, nobody }),
		deliver(func(d *protocol.Deliver) {
			d.Mode, d.Ask, d.Deadline = protocol.Start, most, math.MaxInt64
			d.Held, d.Hops, d.Sender = math.MaxUint32, 255, nobody
		}),
		deliver(func(d *protocol.Deliver) { d.Entity = "" }),
		&protocol.Deliver{Type: "ledger", Shard: 1, Sender: me, Seq: most, Epoch: most, Entity: accountOn(1)},
		&protocol.Deliver{Type: "ledger", Shard: 1, Sender: other, Seq: most, Hops: 1, Epoch: 1, Entity: accountOn(1)},
		&protocol.Deliver{Type: "ledger", Shard: 1, Sender: other, Seq: most, Hops: 5, Epoch: most,
			Entity: accountOn(1)},
		deliver(func(d *protocol.Deliver) { d.Payload = make([]byte, 1<<20) }),
		&protocol.Reply{
			Ask:    most,
			Status: protocol.StatusMoved,
			Home:   &protocol.MovedTo{Type: "ledger", Shard: 1, Owner: me, Epoch: most},
		},
		&protocol.Reply{Ask: 1, Payload: make([]byte, 1<<20)},
		&protocol.SenderMoved{Type: "ledger", Shard: 1, Epoch: 1, From: 1, Seq: most},
		&protocol.SenderMoved{Type: "ledger", Shard: math.MaxUint32, Epoch: most, From: most, Seq: 1},
		&protocol.SenderMoved{Type: "nope"},
		&protocol.SenderSplit{Type: "ledger", Child: 1, Seq: most},
		&protocol.SenderSplit{Type: "ledger", Child: math.MaxUint32, Seq: 1},
		&protocol.SenderSplit{Type: "nope"},
		&protocol.Withdraw{Type: "ledger", Shard: math.MaxUint32, Ask: most, Deadline: math.MaxUint32},
		&protocol.Withdraw{Type: "nope", Hops: math.MaxUint8},
		&protocol.SenderDone{Type: "ledger", Shard: 1, Epoch: 1, Sender: nobody, From: 1, Seq: most},
		&protocol.SenderDone{Type: "ledger", Shard: 1, Sender: me},
		&protocol.SenderDone{
			Type:   sharding.TypeName(strings.Repeat("t", protocol.MaxName)),
			Sender: other,
			From:   most,
			Seq:    1,
		},
		&protocol.Route{Path: "/echo", Ask: most, Deadline: math.MaxInt64, Payload: make([]byte, 1<<20)},
		&protocol.Route{Path: strings.Repeat("p", protocol.MaxName), Payload: []byte{0xff}},
		&protocol.RouteReply{Ask: most, Status: protocol.RouteLate, Payload: make([]byte, 1<<20)},
		&protocol.DepthQuery{ID: most, Paths: slices.Repeat([]string{"/echo"}, protocol.MaxPaths)},
		&protocol.Depths{
			ID:     1,
			Depths: slices.Repeat([]protocol.PathDepth{{Path: "/echo", Depth: most}}, protocol.MaxPaths),
		},
	}
}

// hostileFrames are those messages, and what the wires and a bad build could make of them.
func hostileFrames(t *testing.T, me, other sharding.Member) (frames [][]byte) {
	random := rand.New(rand.NewPCG(1, 2))
	kinds := map[protocol.FrameKind]bool{}
	for _, m := range absurd(me, other) {
		b, err := protocol.AppendFrameUnder(protocol.Version, nil, m)
		require.NoError(t, err, "%T", m)
		kinds[m.FrameKind()] = true
		frames = append(frames, b, b[:len(b)/2], append(bytes.Clone(b), 0xff, 0))
		for range 12 {
			x := bytes.Clone(b)
			for range 1 + random.IntN(4) {
				x[random.IntN(min(len(x), 64))] = byte(random.Uint32())
			}
			frames = append(frames, x)
		}
	}
	for k := range 256 { // what no build knows, and what each is without a body
		kind := protocol.FrameKind(k)
		name := kind.String()
		unknown := strings.HasPrefix(name, "frame ") || name == "RememberedEntities" // which nothing sends yet
		require.Equal(t, !unknown, kinds[kind], "absurd has nothing of kind %s", kind)
		for _, body := range []string{
			"", "\xa0", "\x00",
			"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff",
			"\xbb\xff\xff\xff\xff\xff\xff\xff\xff",
			"\xa1\x00\x9b\x00\x00\x00\x00\xff\xff\xff\xff",
			strings.Repeat("\x81", 500),
		} {
			frames = append(frames, append([]byte{protocol.Version, byte(k)}, body...))
		}
	}
	return append(frames, nil, []byte{0}, []byte{0, 1}, []byte{protocol.Version + 1, 64}, []byte{255, 255},
		make([]byte, 1<<20))
}

// Whatever frames an authenticated peer sends, on either connection, before and after it has registered: nothing
// panics, what makes no sense is dropped and counted, memory stays bounded, and the others notice nothing.
func TestHostileFrames(t *testing.T) { bubble.Test(t, testHostileFrames) }

func testHostileFrames(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.routed("a"))
	f.settled()
	b := f.start(f.routed("b"))
	f.settled()
	before := map[sharding.ShardID]receipt{}
	for i := range sharding.ShardID(numShards) {
		before[i] = a.add(t, accountOn(i), 1)
	}
	leader := f.leader()
	_, term := b.data.Leader()
	voters, err := leader.raft.VoterIDs()
	require.NoError(t, err)
	s := f.stranger(a, b)
	me := s.SelfPeer().Member
	heapBefore := heapAlloc()

	send := func(to *member, class transport.Class, frame []byte) {
		t.Helper()
		press(t, s, to, class, frame)
	}
	for _, pass := range []string{"stranger", "member"} {
		bubble.Step(t, pass, func(t *testing.T) {
			if pass == "member" {
				frame, err := protocol.AppendFrame(nil, &protocol.Register{
					Info: protocol.NodeInfo{MinWire: protocol.OldestVersion, MaxWire: protocol.Version},
				})
				require.NoError(t, err)
				send(leader, transport.Control, frame)
				require.Eventually(t, func() bool { return len(leader.data.Members()) == 3 }, patience, poll)
			}
			for _, to := range []*member{a, b} {
				var bad, orders, letters uint64
				counts := to.data.Counters()
				badBefore, lettersBefore := counts.BadFrames.Load(), counts.DeadLetters.Load()
				ordersBefore := counts.Dropped[session.DropNotCoordinator].Load()
				for _, frame := range hostileFrames(t, me, b.self) {
					m, err := protocol.DecodeFrame(frame)
					_, isOrder := m.(protocol.Directive)
					if d, ok := m.(*protocol.Deliver); ok && d.Mode == protocol.Tell && d.Type == "ledger" &&
						d.Entity != accountOn(1) {
						letters++
					}
					isData := err == nil && m.FrameKind() >= protocol.FrameDeliver
					for class, isBad := range map[transport.Class]bool{
						transport.Control: err != nil || isData,
						transport.Data:    !isData,
					} {
						if isBad {
							bad++
						}
						if class == transport.Control && isOrder {
							orders++
						}
						send(to, class, frame)
					}
				}
				assert.Eventually(t, func() bool {
					return counts.BadFrames.Load()-badBefore >= bad &&
						counts.DeadLetters.Load()-lettersBefore >= letters
				}, patience, poll, "%s: %d of %d bad frames, %d of %d dead letters", to.self.Node,
					counts.BadFrames.Load()-badBefore, bad, counts.DeadLetters.Load()-lettersBefore, letters)
				assert.Eventually(t, func() bool {
					return counts.Dropped[session.DropNotCoordinator].Load()-ordersBefore == orders
				}, patience, poll)
				assert.Positive(t, bad)
				assert.Positive(t, orders)
				assert.Positive(t, letters)
			}
			for i, r := range before {
				now := b.add(t, accountOn(i), 1)
				assert.Equal(t, receipt{r.Node, r.Epoch, r.Total + 1}, now,
					"shard %d has moved, or lost or gained a message", i)
				before[i] = now
			}
		})
	}
	bubble.Step(t, "calls", func(t *testing.T) {
		random := rand.New(rand.NewPCG(3, 4))
		methods := []string{
			"raft.ready/1", "shards/1", "operate/1", "explain/1", "electorate/1", "shard/1", "mailboxes/1", "", "nope",
			swap.CallStatus, swap.CallPropose, swap.CallChoose, registry.CallGetModule, registry.CallPutModule,
			registry.CallGetSignatures, registry.CallPutSignatures,
		}
		bodies := [][]byte{
			nil, {0xff}, {0xa0}, []byte("\xbb\xff\xff\xff\xff\xff\xff\xff\xff"),
			bytes.Repeat([]byte{0x81}, 1000), make([]byte, 1<<20), bytes.Repeat([]byte{0xff}, 32),
		}
		for _, method := range methods {
			for _, body := range bodies {
				for range 3 {
					answer, err := s.Call(t.Context(), leader.self, method, body)
					if err != nil {
						assert.ErrorAs(t, err, new(*transport.RemoteError), "%s", method)
					} else {
						assert.NoError(t, cbor.Unmarshal(answer, new(map[int]any)), "%s", method)
					}
					if body = bytes.Clone(body); len(body) > 0 {
						body[random.IntN(len(body))] ^= byte(1 << random.IntN(8))
					}
				}
			}
		}
	})

	for i, r := range before {
		assert.Equal(t, receipt{r.Node, r.Epoch, r.Total + 1}, a.add(t, accountOn(i), 1), "shard %d", i)
	}
	_, termNow := b.data.Leader()
	assert.Equal(t, term, termNow, "there was an election")
	now, err := leader.raft.VoterIDs()
	require.NoError(t, err)
	assert.Equal(t, voters, now)
	require.Eventually(t, func() bool { return heapAlloc() < heapBefore+64<<20 }, patience, 100*time.Millisecond,
		"what was sent is kept, and not by a test beside this one")
}

func heapAlloc() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// keeper is a peer that reads nothing until it is let, and then keeps the map updates.
type keeper struct {
	deaf
	let   chan struct{}
	parts chan *protocol.ShardMapUpdate
}

func (k keeper) Frame(_ transport.Peer, class transport.Class, frame []byte) {
	<-k.let
	if m, err := mapframe.Decode(frame); err == nil && class == transport.Control {
		if u, ok := m.(*protocol.ShardMapUpdate); ok {
			k.parts <- u
		}
	}
}

// Nodes follow the map by a stream of deltas. A map that is larger than any queue reaches a node that reads slowly,
// whole and in order.
func TestMapLargerThanAQueue(t *testing.T) { bubble.Test(t, testMapLargerThanAQueue) }

func testMapLargerThanAQueue(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	f.settled()
	k := keeper{let: make(chan struct{}), parts: make(chan *protocol.ShardMapUpdate, 1000)}
	s := f.strangerWith(k, a)
	require.NoError(t, s.Send(a.self, transport.Control, []byte("hello"))) // from now on its address is known
	require.Eventually(t, func() bool { return a.data.Counters().BadFrames.Load() == 1 }, patience, poll)

	to := s.SelfPeer().Member
	random, name := rand.NewChaCha8([32]byte{}), make([]byte, 60) // so that the map stays large when it is compressed
	const shards, part = 1 << 18, 8192
	u := &protocol.ShardMapUpdate{
		Term:  1,
		To:    sharding.Revision{Index: 98},
		Full:  true,
		Types: []protocol.TypeDelta{{Type: "huge", NumShards: shards, Shards: make([]protocol.ShardRecord, shards)}},
	}
	for i := range u.Types[0].Shards {
		_, _ = random.Read(name)
		node := sharding.NodeID(fmt.Sprintf("%x", name))
		u.Types[0].Shards[i] = protocol.ShardRecord{
			Shard: sharding.ShardID(i),
			State: protocol.Homed,
			Owner: sharding.Member{Node: node, Incarnation: sharding.NewIncarnation()},
			Epoch: 1,
		}
	}
	a.raft.View(func() {
		for _, p := range u.Parts(part) {
			a.raft.Execute(coordinator.Send{To: to, Message: p})
		}
		next := &protocol.ShardMapUpdate{Term: 1, To: sharding.Revision{Index: 99}}
		a.raft.Execute(coordinator.Send{To: to, Message: next})
	})
	close(k.let)
	for n := range uint32(shards / part) {
		got := <-k.parts
		require.Equal(t, fmt.Sprint(98, n), fmt.Sprint(got.To.Index, got.Part))
		require.Equal(t, n+1 < shards/part, got.More)
		require.Len(t, got.Types[0].Shards, part)
	}
	assert.EqualValues(t, 99, (<-k.parts).To.Index)
}
