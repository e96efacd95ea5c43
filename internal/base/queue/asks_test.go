package queue

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/sharding"
)

// A reply counts from whoever knows the ask's number, as who answers may not be who was asked: so nobody may tell one
// number from another.
func TestNumbersTellNothing(t *testing.T) {
	var a Asks[string, struct{}]
	first, _ := a.Begin()
	_, ch := a.Begin()
	for d := range uint64(1000) {
		a.End(first+1+d, "")
		a.End(first-1-d, "")
	}
	select {
	case <-ch:
		t.Fatal("a reply was forged")
	default:
	}
	assert.Equal(t, 2, a.Len())
}

// Who asked a node that is gone need not wait any longer; the others do.
func TestAsksOfANodeThatIsGone(t *testing.T) {
	var a Asks[string, struct{}]
	one, two := sharding.Member{
		Node:        "a",
		Incarnation: sharding.Incarnation{1},
	}, sharding.Member{Node: "a", Incarnation: sharding.Incarnation{2}}
	first, lost := a.Begin()
	second, kept := a.Begin()
	_, anybody := a.Begin()
	a.Of(first, one)
	a.Of(second, two)
	a.Of(7, one) // forgotten already
	a.Lose(one, "gone")
	a.End(first, "late")
	assert.Equal(t, "gone", <-lost)
	assert.Empty(t, lost)
	assert.Empty(t, kept)
	assert.Empty(t, anybody)
	assert.Equal(t, 2, a.Len())
}

func TestAskEndsOnce(t *testing.T) {
	var a Asks[string, struct{}]
	id, ch := a.Begin()
	a.End(id, "one")
	a.End(id, "two") // nobody's
	assert.Equal(t, "one", <-ch)
	forgotten, ch := a.Begin()
	a.Forget(forgotten)
	a.End(forgotten, "late")
	assert.Empty(t, ch)
	_, waits := a.Begin()
	a.FailAll()
	_, open := <-waits
	assert.False(t, open)
	_, after := a.Begin()
	_, open = <-after
	assert.False(t, open, "what begins after the end has ended, too")
	assert.Zero(t, a.Len())
}

type received map[int]string

func (got received) Receive(index int, r string, ok bool) {
	if !ok {
		r = "failed"
	}
	got[index] += r
}

func TestReceiverGetsOneResultForEachAsk(t *testing.T) {
	var a Asks[string, struct{}]
	got := received{}
	answered, lost, forgotten := a.BeginFor(got, 0, 0), a.BeginFor(got, 1, 0), a.BeginFor(got, 2, 0)
	a.BeginFor(got, 3, 0)
	a.End(answered, "one")
	a.End(answered, "two")
	a.Note(lost, struct{}{})
	a.LoseIf(func(struct{}) bool { return true }, "gone")
	a.Forget(forgotten)
	a.FailAll()
	a.BeginFor(got, 4, 0)
	assert.Equal(t, received{0: "one", 1: "gone", 3: "failed", 4: "failed"}, got)
}
