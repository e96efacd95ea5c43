package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol/finding"
)

// runOutOfFuel fails every call for a minute, and returns the notes.
func (k *loaded) runOutOfFuel() (notes []Note) {
	for range 60 {
		k.at, k.wall = k.at.Add(time.Second), k.wall+1000
		k.commit(k.step(Ticked{Wall: k.wall}))
		for scheduler := k.m.runs["t"].scheduler; scheduler.Pending() != nil; {
			failed := StrategyAnswered{Ask: scheduler.Pending().ID, Failure: &StrategyFailure{Verdict: "fuel"}}
			notes = append(notes, of[Note](k.commit(k.step(failed)))...)
		}
	}
	return notes
}

// Failed calls roll back only a recent change, and only by one step. Otherwise they are a finding.
func TestOutgrownStrategyStaysActive(t *testing.T) {
	established := func(k *loaded) { k.wall += probation.Milliseconds() }
	for name, c := range map[string]struct {
		after func(*loaded)
		want  string
	}{
		"established": {after: established, want: "fill"},
		"recent":      {after: func(*loaded) {}, want: "leastshard"},
		"a new leader": {want: "fill", after: func(k *loaded) {
			established(k)
			k.elect()
		}},
		"started from a snapshot": {after: func(k *loaded) { k.m.activations = nil }, want: "fill"},
		"a repair fails too": {want: "fill", after: func(k *loaded) {
			established(k)
			k.commit(k.step(Requested{Request: SwapStrategy{Type: "t", Spec: specOf("none")}}))
		}},
		"rolled back by hand": {want: "leastshard", after: func(k *loaded) {
			k.commit(k.step(Requested{Request: RollBack{Type: "t"}}))
		}},
		"a repair is undone": {want: "fill", after: func(k *loaded) {
			established(k)
			k.commit(k.step(Requested{Request: SwapStrategy{Type: "t", Spec: specOf("none")}}))
			k.commit(k.step(Requested{Request: SwapStrategy{Type: "t", Spec: specOf("fill")}}))
		}},
		"a repair after a rollback fails": {want: "fill", after: func(k *loaded) {
			k.commit(k.step(Requested{Request: SwapStrategy{Type: "t", Spec: specOf("none")}}))
			k.commit(k.step(Requested{Request: RollBack{Type: "t"}}))
			k.commit(k.step(Requested{Request: SwapStrategy{Type: "t", Spec: specOf("last")}}))
		}},
	} {
		k := &loaded{keepers: newKeepers(t, 2, 1, "a", "b"), wall: 1}
		k.m.schedulers.RebalanceInterval = 2 * time.Second
		require.Empty(t, k.ask(SwapStrategy{Type: "t", Spec: specOf("fill")}).Err)
		k.settle()
		c.after(k)
		notes := k.runOutOfFuel()
		v, _ := k.m.State().Strategy("t")
		require.Equal(t, c.want, v.Spec.Source, name)
		assert.Less(t, len(notes), 12, "%s: the failures do not flood the log", name)
		require.Len(t, k.m.Findings("t"), 1, name)
		assert.Equal(t, finding.FailedCall, k.m.Findings("t")[0].Name, name)
		k.at = k.at.Add(time.Minute)
		k.do(Ticked{Wall: k.wall})
		assert.Empty(t, k.m.Findings("t"), "%s: a call has succeeded", name)
	}
}
