package coordinator

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

// A starting node registers again as soon as it learns the cluster's version, often before its first entry commits.
// It is ready once it has an acknowledgement, so the log must by then hold what it said last.
func TestRegistrationChangesDuringItsCommit(t *testing.T) {
	added := protocol.RegionInfo{Type: "t", NumShards: 4, Hosts: true}
	tagged := registering()
	tagged.Info.Tags = map[string]string{"disk": "ssd"}
	for name, c := range map[string]struct {
		second  *protocol.Register
		entries int
	}{
		"a further type": {registering(added), 1},
		"a new tag":      {tagged, 1},
		"a repetition":   {registering(), 0},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, Config{})
			r.cluster(4, "")
			first := r.step(Received{From: who("a"), Message: registering()})
			require.Len(t, of[Propose](first), 1)
			require.Empty(t, of[Propose](r.step(Received{From: who("a"), Message: c.second})))

			r.index++
			out := r.step(Committed{Index: r.index, Term: r.term, Entry: of[Propose](first)[0].Entry})
			assert.Len(t, of[Propose](out), c.entries)
			assert.Len(t, sent[*protocol.RegisterAck](out), 1-c.entries)

			assert.Len(t, sent[*protocol.RegisterAck](r.commit(out)), 1)
			_, recorded := r.m.State().Registered(who("a"))
			assert.True(t, r.m.State().SameRegistration(who("a"), recorded, c.second))
		})
	}
}
