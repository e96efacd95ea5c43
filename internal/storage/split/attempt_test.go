package split

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

var (
	testChild     = layout.Child{ID: 1, Count: 2}
	requestSwitch = Request{protocol.SplitStep{Child: 1, Epoch: 7, To: protocol.SplitSwitched}}
)

// row returns a row of an entity that departs or stays. An empty value deletes it.
func row(departs bool, key, value string) replication.Row {
	r := replication.Row{Key: []byte(key)}
	for i := 0; r.Entity == "" || testChild.Takes(r.Entity) != departs; i++ {
		r.Entity = fmt.Sprint("e", i)
	}
	if value != "" {
		r.Value = []byte(value)
	}
	return r
}

type script struct {
	t   *testing.T
	a   *Attempt
	now sharding.Instant
}

func (s *script) expect(ev Event, want ...Command) {
	s.t.Helper()
	require.Equal(s.t, want, s.a.Step(s.now, ev))
}

func (s *script) pass(d time.Duration, want ...Command) {
	s.t.Helper()
	s.now = s.now.Add(d)
	s.expect(Ticked{}, want...)
}

func scanningScript(t *testing.T) *script {
	s := &script{t: t, a: NewAttempt(Config{Child: testChild, Epoch: 7, Initial: 1})}
	s.expect(Ticked{}, Wipe{Marker{Initial: 1}})
	s.expect(Ticked{})
	s.expect(Wiped{}, Scan{})
	return s
}

func pausingScript(t *testing.T) *script {
	s := scanningScript(t)
	s.expect(Scanned{Last: true}, Pause{firstPatience})
	return s
}

func TestScanSkipsMirroredRows(t *testing.T) {
	s := scanningScript(t)
	deleted, other := row(true, "a", ""), row(true, "b", "old")
	s.expect(Appended{[]replication.Row{deleted, row(false, "b", "new")}}, Write{[]replication.Row{deleted}})
	s.expect(Scanned{Rows: []replication.Row{row(true, "a", "old"), other, row(false, "c", "old")}}, ContinueScan{})
	s.expect(Written{}, Write{[]replication.Row{other}})
}

func TestScanWaitsForTheChild(t *testing.T) {
	s := scanningScript(t)
	large := string(make([]byte, MaxWrite))
	rows := []replication.Row{row(true, "a", large), row(true, "b", large)}
	s.expect(Scanned{Rows: rows}, Write{rows[:1]})
	s.expect(Written{}, Write{rows[1:]})
	s.expect(Ticked{}, ContinueScan{})
}

func TestSwitchWaitsForTheLastRecord(t *testing.T) {
	s := pausingScript(t)
	s.expect(Paused{OK: true}, Stop{})
	last := []replication.Row{row(true, "a", "last")}
	s.expect(Appended{last}, Write{last})
	s.expect(Stopped{})
	s.expect(Written{}, requestSwitch)
	s.expect(Decided{Switched: true}, Switch{})
	s.pass(time.Minute)
}

func TestOnlyTheLogEndsARequestedFreeze(t *testing.T) {
	s := pausingScript(t)
	s.expect(Paused{OK: true}, Stop{})
	s.expect(Stopped{}, requestSwitch)
	s.expect(Failed{"lost"})
	s.pass(time.Hour, requestSwitch)
	s.expect(Decided{}, Resume{})
}

func TestFailureAborts(t *testing.T) {
	s := pausingScript(t)
	abort := Request{protocol.SplitStep{Child: 1, Epoch: 7, Why: "lost"}}
	s.expect(Failed{"lost"}, Resume{}, abort)
	s.expect(Paused{OK: true})
	s.pass(repeatEvery, abort)
	s.expect(Decided{})
}

func TestPatienceGrows(t *testing.T) {
	s := pausingScript(t)
	for _, patience := range []time.Duration{firstPatience, 2 * firstPatience, 2 * firstPatience, 4 * firstPatience} {
		s.expect(Paused{}, Resume{})
		s.pass(time.Millisecond)
		s.pass(time.Minute, Pause{patience})
	}
}

func TestBacklogAborts(t *testing.T) {
	s := scanningScript(t)
	record := Appended{[]replication.Row{row(true, "a", string(make([]byte, 1<<20)))}}
	s.expect(record, Write(record))
	for range maxPending>>20 - 1 {
		s.expect(record)
	}
	commands := s.a.Step(s.now, record)
	require.Len(t, commands, 1)
	assert.Contains(t, commands[0].(Request).Step.Why, "64 MiB behind")
}
