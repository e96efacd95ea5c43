package idle

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
)

// owner has one shard.
type owner struct {
	Table
	now    time.Time
	policy Policy
	use    Use
}

var only = protocol.ShardEpoch{Shard: 3, Epoch: 2}

func newOwner() *owner { return &owner{now: time.Unix(1000, 0), policy: Policy{MoveWait: time.Minute}} }

func (o *owner) pass(d time.Duration)          { o.now = o.now.Add(d) }
func (o *owner) usage(protocol.ShardEpoch) Use { return o.use }
func (o *owner) holds() bool                   { return o.Active(o.now) && o.Holds(o.now, o.policy, only, o.usage) }

func (o *owner) mayMove() bool {
	return len(o.Answer(o.now, o.policy, &protocol.AskIdle{Shards: []protocol.ShardEpoch{only}}, o.usage).Idle) > 0
}

func (o *owner) mayReturn() bool {
	return len(o.Answer(o.now, o.policy, &protocol.AskIdle{Returns: []protocol.ShardEpoch{only}}, o.usage).Idle) > 0
}

// askUntil asks four times a second, and returns how long the shard has waited, at most an hour.
func (o *owner) askUntil(ask func() bool) (waited time.Duration) {
	for ; !ask() && waited < time.Hour; waited += time.Second / 4 {
		o.pass(time.Second / 4)
	}
	return waited
}

func TestDeadlines(t *testing.T) {
	o := newOwner()
	o.use.Oldest = o.now.Add(-time.Minute)
	assert.Equal(t, time.Hour, o.askUntil(o.mayReturn), "a return has none")
	assert.False(t, o.mayMove())
	o.pass(20 * time.Second)
	assert.Equal(t, 40*time.Second, o.askUntil(o.mayMove), "it outlasts an election")
	o.pass(time.Minute)
	o.policy.End = o.now.Add(15 * time.Second)
	assert.Equal(t, 15*time.Second, o.askUntil(o.mayMove), "another wait begins, and a shutdown ends it")
}

func TestTrialsHoldOneSecondInSix(t *testing.T) {
	o, held := newOwner(), 0
	for range 4 * 30 {
		o.use.Oldest = o.now
		assert.False(t, o.mayMove())
		if o.holds() {
			held++
		}
		o.pass(time.Second / 4)
	}
	assert.Equal(t, 4*5, held)
}

func TestHoldEndsIfTheMoveDoesNotCome(t *testing.T) {
	o := newOwner()
	assert.Equal(t, 2*time.Second, o.askUntil(func() bool {
		idle, held := o.mayMove(), o.holds()
		assert.True(t, held || !idle)
		return !held
	}))
}

func TestGapBetweenLongRequestsIsUsed(t *testing.T) {
	o := newOwner()
	o.use.Oldest = o.now.Add(-time.Minute)
	assert.False(t, o.mayMove() || o.holds())
	o.use = Use{}
	assert.True(t, o.holds())
	assert.True(t, o.mayMove())
}

// lateSession returns an owner whose shard has waited for 40 s when a session begins.
func lateSession(t *testing.T) *owner {
	o := newOwner()
	o.policy.Streams, o.use.Streams = true, true
	for range 40 {
		assert.False(t, o.mayMove())
		o.pass(time.Second)
	}
	o.use.Newest = o.now
	return o
}

func TestLateSessionGetsItsOwnWait(t *testing.T) {
	o := lateSession(t)
	assert.Equal(t, time.Minute, o.askUntil(o.mayMove))
	assert.True(t, o.holds(), "no session begins between the answer and the handoff")
	assert.False(t, o.CutsShort(o.now, o.policy, only, o.use.Newest))

	o = lateSession(t)
	o.policy.End = o.now.Add(time.Second)
	assert.Equal(t, time.Second, o.askUntil(o.mayMove), "a shutdown keeps its limit")
	assert.False(t, o.CutsShort(o.now, o.policy, only, o.use.Newest))

	o = lateSession(t)
	o.use.Crowded = true
	assert.Equal(t, 20*time.Second, o.askUntil(o.mayMove), "a crowded shard would never be idle")
	assert.True(t, o.CutsShort(o.now, o.policy, only, o.use.Newest))

	o = lateSession(t)
	assert.Equal(t, 200*time.Second, o.askUntil(func() bool {
		o.use.Newest = o.now
		return o.mayMove()
	}), "the wait has a bound")
	assert.True(t, o.CutsShort(o.now, o.policy, only, o.use.Newest))
}
