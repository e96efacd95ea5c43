package membership

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The time until a version is activated begins anew with another version, and when somebody holds it up. Who merely
// does not answer for a moment puts it off.
func TestActivationTimer(t *testing.T) {
	var r activationTimer
	hour := func(h int) time.Time { return time.Unix(0, 0).Add(time.Duration(h) * time.Hour) }
	const day = 24 * time.Hour
	older := []metadata.Behind{{Node: "b", Reads: 1}}
	for i, step := range []struct {
		next   uint8
		behind []metadata.Behind
		silent bool
		hour   int
		since  int // when all began to read it; 0: they do not
		due    bool
	}{
		{next: 0},
		{next: 2, behind: older, hour: 1},
		{next: 2, hour: 2, since: 2},
		{next: 2, hour: 25, since: 2},
		{next: 2, behind: older, hour: 26}, // a node of the older release has come
		{next: 2, hour: 27, since: 27},
		{next: 3, hour: 40, since: 40},
		{next: 3, hour: 63, since: 40},
		{next: 3, behind: []metadata.Behind{{Node: "b"}}, silent: true, hour: 64, since: 40},
		{next: 3, hour: 65, since: 40, due: true},
	} {
		at := versionState{Next: step.next, Behind: step.behind, Silent: step.silent}
		assert.Equal(t, step.due, r.Observe(at, hour(step.hour), day), "step %d", i)
		assert.Equal(t, step.since > 0, r.next != 0, "step %d", i)
		if step.since > 0 {
			assert.Equal(t, hour(step.since), r.since, "step %d", i)
		}
		assert.Equal(t, len(step.behind), r.Behind())
		assert.Equal(t, step.since > 0 && len(step.behind) == 0, !r.Due(at, day).IsZero(), "step %d", i)
	}
	assert.False(t, r.Observe(versionState{Next: 3}, hour(1000), 0), "0 is never")
}

// What is told is told once, and again only when it has changed.
// A retry could activate a further version.
func TestActivationIsNotRetried(t *testing.T) {
	assert.Equal(t, rpc.Policy{Check: "drover cluster upgrade"}, activatePolicy)
}

func TestNews(t *testing.T) {
	var r activationTimer
	at := versionState{Next: 2, Behind: []metadata.Behind{{Node: "b", Reads: 1}}}
	r.Observe(at, time.Unix(0, 0), time.Hour)
	assert.Contains(t, r.News(at, time.Hour), "b")
	assert.Empty(t, r.News(at, time.Hour))
	at.Behind = nil
	r.Observe(at, time.Unix(0, 0), time.Hour)
	assert.Contains(t, r.News(at, time.Hour), "activated at 1970-01-01T01:00:00Z")
	r.Reset()
	assert.Contains(t, r.News(at, time.Hour), "--activate alone", "another leader begins anew")
}

// A raft server is free only if nobody could come back to it: a vote, a registration or a node that is there holds it.
func TestRemovableServers(t *testing.T) {
	ids := make([]sharding.Incarnation, 6)
	for i := range ids {
		ids[i] = sharding.NewIncarnation()
	}
	voter, registered, ended, there, left, unknown := ids[0], ids[1], ids[2], ids[3], ids[4], ids[5]
	record := func(name sharding.NodeID, server sharding.Incarnation) protocol.MemberRecord {
		return protocol.MemberRecord{Member: sharding.Member{Node: name}, Info: protocol.NodeInfo{Server: server}}
	}
	gossip := []gossip.Member{
		{Name: "there", Status: gossip.Failed, Info: gossip.Info{Server: there}},
		{Name: "left", Status: gossip.Left, Info: gossip.Info{Server: left}},
	}
	free := removableServers(ids, []sharding.Incarnation{voter},
		[]protocol.MemberRecord{record("registered", registered), record("ended", ended)},
		map[sharding.Member]bool{{Node: "ended"}: true}, gossip)
	assert.Equal(t, map[sharding.Incarnation]bool{ended: true, left: true, unknown: true}, free)
}
