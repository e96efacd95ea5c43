package coordinator

import (
	"fmt"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The versions before and after an activation.
const (
	older uint8 = protocol.OldestPeer
	newer uint8 = protocol.Version
)

// reads registers a node that reads versions up to newest and runs a raft server; 0: none.
func (r *rig) reads(n string, newest uint8, server int) []Command {
	info := protocol.NodeInfo{MinWire: 1, MaxWire: newest}
	if server > 0 {
		info.Server = inc(server)
	}
	return r.commit(r.step(Received{From: who(n),
		Message: &protocol.Register{Info: info,
			Regions: []protocol.RegionInfo{{Type: "t", NumShards: 4, Hosts: true}}}}))
}

func (r *rig) activate(version uint8, servers ...int) (Answer, []Command) {
	q := ActivateVersion{Version: version}
	for _, s := range servers {
		q.Servers = append(q.Servers, inc(s))
	}
	out := r.commit(r.step(Requested{ID: 7, Request: q}))
	return of[Answer](out)[0], out
}

// A version is active once all members and all raft servers read it, and then keeps out who does not.
func TestActivation(t *testing.T) {
	r := newRig(t, Config{})
	r.clusterAt(older, 4, "")
	r.reads("a", newer, 1)
	r.reads("b", older, 2)
	r.reads("c", newer, 0)
	r.commit(r.step(Requested{ID: 2, Request: PutServer{Body: protocol.PutServer{Server: inc(3), Member: who("d")}}}))
	s := r.m.State()
	assert.Equal(t, newer, s.Next(nil, metadata.Outlook{}))

	a, out := r.activate(newer, 1, 2)
	assert.Equal(t, CodeConflict, a.Code)
	assert.Contains(t, a.Err, "waits for node b, which reads up to version 14")
	assert.Empty(t, of[Propose](out))

	r.reads("b", newer, 2)
	a, _ = r.activate(newer, 1, 2, 3, 4)
	assert.Contains(t, a.Err, "node d, which is away")
	assert.Contains(t, a.Err, "which no node runs", "a spare has to read the log too")
	assert.Equal(t, older, s.Version())
	a, _ = r.activate(newer+1, 1, 2)
	assert.Contains(t, a.Err, "version 16 can't be activated before all members read it")
	r.reads("c", newer+2, 0)
	assert.Equal(t, newer, s.Next(nil, metadata.Outlook{}), "c waits for the others")
	r.reads("c", newer, 0)

	a, out = r.activate(newer, 1, 2)
	require.Empty(t, a.Err)
	assert.Equal(t, newer, of[Propose](out)[0].Entry.V,
		"an older release must not take it for an entry that it knows")
	assert.Equal(t, NoteVersionActivated, of[Note](out)[0].Kind)
	assert.Equal(t, newer, s.Version())
	assert.Positive(t, s.Activated())
	assert.Zero(t, s.Next([]sharding.Incarnation{inc(1), inc(2)}, metadata.Outlook{}), "nobody reads a later one")
	a, _ = r.activate(newer, 1, 2)
	assert.Contains(t, a.Err, "version 15 is active already")

	out = r.reads("e", older, 0)
	assert.Empty(t, of[Propose](out))
	refused := sent[*protocol.RegisterAck](out)[0].Refused
	require.Len(t, refused, 1)
	assert.Equal(t, "wire_version", refused[0].Code)
	assert.Contains(t, refused[0].Detail,
		"the cluster's version is 15, and this node reads versions 1 to 14: install a release that reads version 15")

	out = r.step(Requested{ID: 8, Request: Pause{On: true}})
	assert.Equal(t, newer, of[Propose](out)[0].Entry.V)
}

// Who holds up a version is named with the way out. A node whose process is gone does by its raft server's seat alone,
// and not at all where that is given up.
func TestWhoHoldsUpAVersion(t *testing.T) {
	r := newRig(t, Config{})
	r.clusterAt(older, 4, "")
	r.reads("a", newer, 1)
	r.reads("b", newer, 2)
	r.reads("c", newer, 0)
	r.commit(r.step(Requested{ID: 2, Request: PutServer{Body: protocol.PutServer{Server: inc(2), Member: who("b")}}}))
	s := r.m.State()
	seats := []sharding.Incarnation{inc(1), inc(2)}
	of := func(names ...string) map[sharding.Member]bool {
		out := map[sharding.Member]bool{}
		for _, n := range names {
			out[who(n)] = true
		}
		return out
	}
	const away = "node %s, which is away (start it again, or drover cluster forget %[1]s)"
	for _, c := range []struct {
		name string
		seen metadata.Outlook
		want []string
	}{
		{"all are there", metadata.Outlook{}, nil},
		{"no word is taken from who does not answer", metadata.Outlook{Silent: of("b", "c")}, []string{"b", "c"}},
		{"an ended node holds its seat", metadata.Outlook{Ended: of("b", "c")}, []string{"b"}},
		{"an ended node whose seat is given up",
			metadata.Outlook{Ended: of("b"), Free: map[sharding.Incarnation]bool{inc(2): true}},
			nil},
	} {
		var want, got []string
		for _, n := range c.want {
			want = append(want, fmt.Sprintf(away, n))
		}
		for _, b := range s.Behind(newer, seats, c.seen) {
			got = append(got, b.String())
		}
		assert.Equal(t, want, got, c.name)
		assert.Equal(t, newer, s.Next(seats, c.seen), c.name)
	}
}

// Between the request and its entry a node of an older release may have registered: then the entry changes nothing.
func TestActivationIsJudgedAgain(t *testing.T) {
	r := newRig(t, Config{})
	r.clusterAt(older, 4, "")
	r.reads("a", newer, 1)
	q := ActivateVersion{Version: newer, Servers: []sharding.Incarnation{inc(1)}}
	activate := r.step(Requested{ID: 7, Request: q})
	register := r.step(Received{From: who("b"), Message: &protocol.Register{Info: protocol.NodeInfo{MaxWire: older}}})
	out := r.commit(append(append([]Command{}, register...), activate...))
	assert.Equal(t, older, r.m.State().Version())
	assert.Contains(t, of[Answer](out)[0].Err, "waits for node b")

	r = newRig(t, Config{})
	r.clusterAt(older, 4, "")
	r.reads("a", newer, 1)
	activate = r.step(Requested{ID: 7, Request: q})
	register = r.step(Received{From: who("b"), Message: &protocol.Register{Info: protocol.NodeInfo{MaxWire: older}}})
	out = r.commit(append(append([]Command{}, activate...), register...))
	assert.Equal(t, newer, r.m.State().Version())
	acks := sent[*protocol.RegisterAck](out)
	require.Len(t, acks, 1)
	assert.Contains(t, acks[0].Refused[0].Detail, "install a release that reads version 15")
	assert.Len(t, r.m.State().Members(), 1)
}

// A snapshot has the active version, and the time of its activation.
func TestSnapshotUnderAVersion(t *testing.T) {
	r := newRig(t, Config{})
	r.clusterAt(older, 4, "")
	r.reads("a", newer, 1)
	version := func(b []byte) (uint8, bool) {
		var head struct {
			V         uint8  `cbor:"0,keyasint"`
			Activated *int64 `cbor:"17,keyasint"`
		}
		require.NoError(t, cbor.Unmarshal(b, &head))
		return head.V, head.Activated != nil
	}
	b, err := r.m.Snapshot()
	require.NoError(t, err)
	v, has := version(b)
	assert.Equal(t, older, v)
	assert.False(t, has)

	r.commit(r.step(Ticked{Wall: 5000}))
	_, _ = r.activate(newer, 1)
	b, err = r.m.Snapshot()
	require.NoError(t, err)
	v, has = version(b)
	assert.Equal(t, newer, v)
	assert.True(t, has)
	again := NewState(Mutations{})
	require.NoError(t, again.Restore(b))
	assert.Equal(t, newer, again.Version())
	assert.Equal(t, int64(5000), again.Activated())
}

// After the lease TTL was lowered a new leader waits for leases under the longer one, until a leader has seen them
// lapse.
func TestLoweredTTLSettles(t *testing.T) {
	r := newRig(t, Config{})
	r.cluster(4, "")
	r.reads("a", newer, 1)
	seq := uint64(0)
	pass := func(d time.Duration) (out []Command) { // a renews each half second
		for end := r.at.Add(d); r.at < end; {
			r.at = r.at.Add(100 * time.Millisecond)
			out = append(out, r.commit(r.step(Ticked{Wall: int64(r.at) / 1e6}))...)
			if seq++; seq%5 == 0 {
				out = append(out,
					r.commit(r.step(Received{From: who("a"),
						Message: &protocol.Renew{Seq: seq, SentAt: r.at, Applied: r.m.State().Revision()}}))...)
			}
		}
		return out
	}
	set := func(ttl int64) {
		out := r.commit(r.step(Requested{ID: 3, Request: Configure{Settings: protocol.Settings{LeaseTTL: ttl}}}))
		require.Empty(t, of[Answer](out)[0].Err)
	}
	s := r.m.State()
	pass(time.Second)
	require.Equal(t, int64(5000), s.LongestTTL())
	set(1000)
	pass(10 * time.Second)
	assert.Equal(t, int64(1000), s.LongestTTL())

	set(20_000)
	pass(time.Second)
	assert.Equal(t, int64(20_000), s.LongestTTL())
	set(1000)
	pass(21 * time.Second)
	assert.Equal(t, int64(20_000), s.LongestTTL(), "a lease of 20 s and its margin may still run")
	pass(1200 * time.Millisecond)
	assert.Equal(t, int64(1000), s.LongestTTL())

	// A grant under the long TTL that was on its way when the TTL was lowered begins a lease of its own.
	set(9000)
	renew := r.step(Received{From: who("a"),
		Message: &protocol.Renew{Seq: 1 << 20, SentAt: r.at, Applied: s.Revision()}})
	require.Equal(t, protocol.KindGrantLeases, of[Propose](renew)[0].Entry.Kind)
	set(1000)
	r.commit(renew)
	pass(9 * time.Second)
	assert.Equal(t, int64(9000), s.LongestTTL())
	pass(1200 * time.Millisecond)
	assert.Equal(t, int64(1000), s.LongestTTL())
}
