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

// Proposing until the log holds all of such a registration would never end.
func TestRegistrationThatTheLogShortensIsAcknowledged(t *testing.T) {
	region := protocol.RegionInfo{Type: "t", NumShards: 4, Hosts: true}
	twice := Received{From: who("a"), Message: registering(region, region)}
	r := newRig(t, Config{})
	r.cluster(4, "")
	first := r.step(twice)
	r.step(twice)

	out := r.commitEncoded(first)
	_, recorded := r.m.State().Registered(who("a"))
	require.False(t, r.m.State().SameRegistration(who("a"), recorded, registering(region, region)))
	assert.Empty(t, of[Propose](out))
	assert.Len(t, sent[*protocol.RegisterAck](out), 1)
}

// An entry that is proposed before an activation lacks the fields of the new version.
func TestVersionChangesDuringARegistration(t *testing.T) {
	msg := registering(protocol.RegionInfo{Type: "t", NumShards: 4, Hosts: true, DefaultStandby: true})
	r := newRig(t, Config{})
	r.clusterAt(protocol.VersionOfSafeDefaults-1, 4, "")
	activation := r.step(Requested{ID: 2, Request: ActivateVersion{Version: protocol.VersionOfSafeDefaults}})
	first := r.step(Received{From: who("a"), Message: msg})
	r.commitEncoded(activation)
	r.step(Received{From: who("a"), Message: msg})

	second := r.commitEncoded(first)
	assert.Empty(t, sent[*protocol.RegisterAck](second))
	assert.Len(t, sent[*protocol.RegisterAck](r.commitEncoded(second)), 1)
	_, recorded := r.m.State().Registered(who("a"))
	assert.True(t, r.m.State().SameRegistration(who("a"), recorded, msg))
}

func TestNodeStopsDuringAChangedRegistration(t *testing.T) {
	r := newRig(t, Config{})
	r.cluster(4, "", "a")
	var out []Command
	for _, disk := range []string{"hdd", "ssd"} {
		msg := registering(protocol.RegionInfo{Type: "t", NumShards: 4, Hosts: true})
		msg.Info.Tags = map[string]string{"disk": disk}
		out = append(out, r.step(Received{From: who("a"), Message: msg})...)
	}
	r.commit(append(out, r.step(Received{From: who("a"), Message: &protocol.Stopping{}})...))

	_, recorded := r.m.State().Registered(who("a"))
	assert.Nil(t, recorded)
}

// commitEncoded commits the only proposal among the commands, in the form in which the log returns it.
func (r *rig) commitEncoded(commands []Command) []Command {
	proposals := of[Propose](commands)
	require.Len(r, proposals, 1)
	encoded, err := protocol.EncodeEntry(proposals[0].Entry)
	require.NoError(r, err)
	entry, err := protocol.DecodeEntry(encoded)
	require.NoError(r, err)
	r.index++
	return r.step(Committed{Index: r.index, Term: r.term, Entry: entry})
}
