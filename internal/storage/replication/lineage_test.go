package replication

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
)

func TestLineageContinuesOnlyFromItsWitness(t *testing.T) {
	found := Checkpoint{Lineage: 1, Start: 5, Batches: 10}
	for witness, want := range map[Checkpoint]Lineage{
		{1, 5, 10}: 1,
		{1, 5, 9}:  1, // the last batch was never acknowledged
		{1, 5, 11}: 2,
		{1, 4, 9}:  2,
		{3, 5, 10}: 2,
		{}:         2,
	} {
		assert.Equal(t, want, found.Resume(witness, 2).Lineage, "%v", witness)
	}
	assert.EqualValues(t, 2, Checkpoint{}.Resume(Checkpoint{}, 2).Lineage)
}

// Both replicas crash, and one returns beside an empty node. It is either the owner or the standby.
func TestLoneReplicaRebuildsOnlyWithProof(t *testing.T) {
	for name, tc := range map[string]struct {
		restarts []Lineage
		rebuilds bool
	}{
		"nothing was lost":                 {[]Lineage{1}, true},
		"nothing was lost in two restarts": {[]Lineage{1, 1}, true},
		"the tail may be lost":             {[]Lineage{2}, false},
		"a second restart keeps the doubt": {[]Lineage{2, 2}, false},
		"the store has no lineage":         {[]Lineage{0}, false},
	} {
		for _, role := range []string{"owner", "standby"} {
			t.Run(name+"/"+role, func(t *testing.T) {
				lone, dead, empty, set := strictPair(t)
				lone.m.lineage, dead.m.lineage = 1, 1
				lone.set("x", "2")
				talk(lone, dead)
				if role == "standby" {
					lone, dead = dead, lone
				}
				for _, lone.lineage = range tc.restarts {
					lone.restart()
					set.Standby, set.Second, set.Task = dead.store, empty.store, set.Task+1
					tell(lone.head.Term.Epoch+1, set, lone, empty)
					lone.wait(2 * time.Second)
					settle(lone, empty)
				}
				if tc.rebuilds {
					assert.Equal(t, stores(lone, empty), lone.lastAsked().Set)
					assert.Equal(t, lone.end(), empty.end())
					return
				}
				assert.Equal(t, stores(lone, dead), lone.lastAsked().Set)
				assert.Contains(t, lone.m.Blocked(here), "drover cluster forget "+string(dead.self.Node))
			})
		}
	}
}

func TestBlockedShardNamesANodeThatLeftBeforeTheRestart(t *testing.T) {
	a, b, _, set := strictPair(t)
	saved := a.m.rosters.latest
	a.m = New(Config{Self: a.self, Store: a.store})
	a.step(Loaded{Replicas: []Kept{{Place: here, Head: *a.head}}, Holders: saved.Stores})
	tell(2, set, a)
	a.step(MapAdvanced{Members: []protocol.MemberRecord{memberOf(0)}})
	a.wait(2 * time.Second)
	assert.Contains(t, a.m.Blocked(here), "drover cluster forget b")
	assert.Contains(t, a.m.rosters.latest.Stores, Holder{b.store, "b"}, "for the next restart")
}
