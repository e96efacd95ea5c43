package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// disks is a leader, and nodes that bring stores with counts.
type disks struct {
	*rig
	seq uint64
}

func newDisks(t *testing.T) *disks {
	d := &disks{rig: newRig(t, Config{})}
	d.lead(1)
	d.commit(d.step(Requested{ID: 1, Request: CreateCluster{Body: protocol.CreateCluster{
		ClusterID: inc(9), Settings: protocol.Settings{LeaseTTL: 1000}, Version: protocol.Version,
	}}}))
	return d
}

// registers has a process bring a store, and gives the number under which it has to begin, or the refusal.
func (d *disks) registers(m sharding.Member, store byte, count protocol.StoreCount) (
	start uint64, refused *protocol.Refusal,
) {
	d.Helper()
	out := d.commit(d.step(Received{From: m, Message: &protocol.Register{
		Info:    protocol.NodeInfo{MaxWire: protocol.Version, Store: inc(int(store))},
		Regions: []protocol.RegionInfo{{Type: "t", NumShards: 4, Hosts: true, Persistence: protocol.PersistEmbedded}},
		Count:   &count,
	}}))
	for _, c := range of[Send](out) {
		if ack, ok := c.Message.(*protocol.RegisterAck); ok && c.To == m {
			if len(ack.Refused) > 0 {
				return 0, &ack.Refused[0]
			}
			return ack.Start, nil
		}
	}
	require.Fail(d, "no answer")
	return 0, nil
}

// renews says whether a renewal with a count becomes a lease.
func (d *disks) renews(m sharding.Member, count protocol.StoreCount) bool {
	d.at = d.at.Add(time.Millisecond)
	d.seq++
	out := d.commit(d.step(Received{From: m, Message: &protocol.Renew{Seq: d.seq, SentAt: 1, Count: &count}}))
	for _, c := range of[Send](out) {
		if ack, ok := c.Message.(*protocol.LeaseAck); ok && ack.Seq == d.seq {
			return true
		}
	}
	return false
}

func (d *disks) homes(shard sharding.ShardID, m sharding.Member) {
	d.Helper()
	d.index++
	r := d.m.state.Apply(d.index, d.term, &protocol.Entry{Kind: protocol.KindAssignHomes, Term: d.term,
		AssignHomes: &protocol.AssignHomes{
			Type: "t", Decision: protocol.Decision{Cause: protocol.CauseOperator},
			Homes: []protocol.Home{{Shard: shard, Owner: m}},
		}})
	require.Empty(d, r.Code, r.Detail)
}

// ends has the lease of a process lapse.
func (d *disks) ends(m sharding.Member) {
	d.Helper()
	for range 30 {
		d.at = d.at.Add(100 * time.Millisecond)
		d.commit(d.step(Ticked{Wall: 1000}))
	}
	_, reg := d.m.state.Registered(m)
	require.Nil(d, reg, "%v has lapsed", m)
}

func (d *disks) state(shard sharding.ShardID) protocol.ShardState {
	r, _ := d.m.state.Shard("t", shard)
	return r.State
}

// wrote is a store that has begun and written records.
func wrote(start, records uint64) protocol.StoreCount {
	return protocol.StoreCount{Start: start, Records: records}
}

// served gives a cluster in which node a has served shard 0 and ended: the log knows of 50 records of its store.
func served(t *testing.T) (d *disks, start uint64) {
	d = newDisks(t)
	a := at("a", 1)
	start, _ = d.registers(a, 10, wrote(0, 0))
	require.NotZero(t, start)
	require.False(t, d.renews(a, wrote(0, 0)), "no lease before the store has begun")
	require.True(t, d.renews(a, wrote(start, 0)))
	d.homes(0, a)
	require.True(t, d.renews(a, wrote(start, 50)))
	d.ends(a)
	require.Equal(t, protocol.Waiting, d.state(0))
	return d, start
}

// An old state of a disk is refused by whoever leads, and after a restart of all servers too. The error names the
// node, what has happened and the next step. The shards wait, and are back with the right disk.
func TestOldStateOfAStoreIsRefused(t *testing.T) {
	d, start := served(t)
	snapshot, err := d.m.Snapshot()
	require.NoError(t, err)
	d.m = New(d.m.cfg)
	require.NoError(t, d.m.Restore(snapshot))
	d.lead(2)

	_, refused := d.registers(at("a", 2), 10, wrote(start, 49))
	require.NotNil(t, refused)
	assert.Equal(t, protocol.RefusedOldStore, refused.Code)
	assert.Equal(t, "data_dir/store of node a has gone back to an old state: it has 49 records, and had 50. "+
		"Its shards wait. Stop the node, bring the right disk (is it mounted?) and start the node again; or give "+
		"up what is missing: drover shard recover t 0 --accept-data-loss", refused.Detail)
	_, refused = d.registers(at("a", 2), 10, wrote(0, 0))
	require.NotNil(t, refused)
	assert.Contains(t, refused.Detail, "data_dir/store of node a is empty, and had the state of 1 shard.")
	assert.Equal(t, protocol.Waiting, d.state(0))

	_, refused = d.registers(at("a", 3), 10, wrote(start, 53))
	require.Nil(t, refused, "it has written more than it had told")
	assert.Equal(t, protocol.Homed, d.state(0))
}

// Of two copies that were equal the one that was not used last is refused, though it has as many records.
func TestSecondCopyOfAStoreIsRefused(t *testing.T) {
	d, start := served(t)
	_, refused := d.registers(at("a", 2), 10, wrote(start, 50))
	require.Nil(t, refused)
	d.ends(at("a", 2))
	_, refused = d.registers(at("a", 3), 10, wrote(start, 50))
	require.Nil(t, refused, "the other copy has done nothing: it had no lease")
	d.ends(at("a", 3))
	second, refused := d.registers(at("a", 4), 10, wrote(start, 50))
	require.Nil(t, refused)
	require.True(t, d.renews(at("a", 4), wrote(second, 50)))
	d.ends(at("a", 4))
	_, refused = d.registers(at("a", 5), 10, wrote(start, 50))
	require.NotNil(t, refused)
	assert.Contains(t, refused.Detail, "is a copy, and the other one was used since it was made")
}

// A process that was taken back to an old state of its memory gets no lease any more, and lapses. A renewal that only
// came late does no harm.
func TestStoreGoesBackUnderItsProcess(t *testing.T) {
	d, start := served(t)
	a := at("a", 2)
	start, _ = d.registers(a, 10, wrote(start, 50))
	require.True(t, d.renews(a, wrote(start, 60)))
	require.False(t, d.renews(a, wrote(start, 55)))
	_, refused := d.registers(a, 10, wrote(start, 55))
	require.Nil(t, refused, "it may be an earlier word that comes late")
	require.True(t, d.renews(a, wrote(start, 61)))
	for range 30 {
		d.at = d.at.Add(100 * time.Millisecond)
		d.commit(d.step(Ticked{Wall: 1000}))
		require.False(t, d.renews(a, wrote(start, 55)))
	}
	assert.Equal(t, protocol.Waiting, d.state(0))
	_, refused = d.registers(a, 10, wrote(start, 55))
	require.NotNil(t, refused)
}

// What a node tells when it ends counts, though no lease follows from it.
func TestLastWordOfAStoreCounts(t *testing.T) {
	d, start := served(t)
	a := at("a", 2)
	start, _ = d.registers(a, 10, wrote(start, 50))
	require.True(t, d.renews(a, wrote(start, 50)))
	last := wrote(start, 70)
	d.commit(d.step(Received{From: a, Message: &protocol.Stopping{Count: &last}}))
	require.Equal(t, protocol.Waiting, d.state(0))
	_, refused := d.registers(at("a", 3), 10, wrote(start, 69))
	require.NotNil(t, refused)
}

// An operator gives up what is missing: the shards go on from the old state, and the former disk is refused from then
// on. If nobody brings an old state all of the store is given up, and only an empty one may come in its place.
func TestWhatIsMissingIsGivenUp(t *testing.T) {
	d, start := served(t)
	a := at("a", 2)
	_, refused := d.registers(a, 10, wrote(start, 30))
	require.NotNil(t, refused)
	recover := Requested{ID: 7, Request: RecoverShard{Type: "t", Shard: 0}}
	notes := of[Note](d.commit(d.step(recover)))
	require.Len(t, notes, 1)
	assert.Equal(t, "an operator has accepted the loss of recent writes on node a: its shards continue from "+
		"the 30 records that it has", notes[0].Text)
	assert.Equal(t, protocol.Waiting, d.state(0))
	again, refused := d.registers(a, 10, wrote(start, 30))
	require.Nil(t, refused)
	assert.Equal(t, protocol.Homed, d.state(0))
	require.True(t, d.renews(a, wrote(again, 30)))
	d.ends(a)
	_, refused = d.registers(at("a", 3), 10, wrote(start, 50))
	require.NotNil(t, refused, "the former disk is the old one now")

	d.at = d.at.Add(offerFor)
	d.commit(d.step(recover))
	assert.Equal(t, protocol.Unassigned, d.state(0))
	_, refused = d.registers(at("a", 4), 10, wrote(again, 99))
	require.NotNil(t, refused)
	assert.Equal(t, "store", refused.Code)
	assert.Contains(t, refused.Detail, "was declared lost")
	anew, refused := d.registers(at("a", 5), 10, wrote(0, 0))
	require.Nil(t, refused)
	require.True(t, d.renews(at("a", 5), wrote(anew, 0)))
	d.ends(at("a", 5))
	_, refused = d.registers(at("a", 6), 10, wrote(anew, 1))
	require.Nil(t, refused)
}

// A disk that was given up is refused even after an empty one has taken its place, so no later recovery can serve it.
func TestAnAbandonedStoreStaysRefused(t *testing.T) {
	d, start := served(t)
	d.commit(d.step(Requested{ID: 7, Request: RecoverShard{Type: "t", Shard: 0}}))
	anew, refused := d.registers(at("a", 2), 10, wrote(0, 0))
	require.Nil(t, refused)
	require.True(t, d.renews(at("a", 2), wrote(anew, 0)))
	d.ends(at("a", 2))
	_, refused = d.registers(at("a", 3), 10, wrote(start, 50))
	require.NotNil(t, refused)
	assert.Contains(t, refused.Detail, "was declared lost")
	_, refused = d.registers(at("a", 4), 10, wrote(anew, 1))
	require.Nil(t, refused)
}

// A store with records of which the log has never heard is that of another cluster.
func TestStoreOfAnotherCluster(t *testing.T) {
	d := newDisks(t)
	_, refused := d.registers(at("a", 1), 10, wrote(400, 7))
	require.NotNil(t, refused)
	assert.Equal(t, "store", refused.Code)
	assert.Contains(t, refused.Detail, "it is that of another cluster: bring the node's own disk, or move")
	_, refused = d.registers(at("a", 1), 11, wrote(0, 0))
	require.Nil(t, refused)
	_, refused = d.registers(at("b", 1), 11, wrote(0, 0))
	require.NotNil(t, refused)
	assert.Contains(t, refused.Detail, "the store of node b is that of node a, so data_dir was copied: give node b a ")
}

// Counts travel with the leases that are granted anyway, and only if they are news.
func TestCountsNeedNoEntries(t *testing.T) {
	d, start := served(t)
	a := at("a", 2)
	start, _ = d.registers(a, 10, wrote(start, 50))
	counts := func(c protocol.StoreCount) []protocol.StoreCount {
		d.at = d.at.Add(time.Millisecond)
		entries := of[Propose](d.commit(d.step(Received{From: a, Message: &protocol.Renew{SentAt: 1, Count: &c}})))
		require.Len(t, entries, 1)
		return entries[0].Entry.GrantLeases.Counts
	}
	assert.Equal(t, []protocol.StoreCount{wrote(start, 60)}, counts(wrote(start, 60)))
	assert.Nil(t, counts(wrote(start, 60)))
}

func at(node string, life byte) sharding.Member {
	return sharding.Member{Node: sharding.NodeID(node), Incarnation: sharding.Incarnation{life}}
}
