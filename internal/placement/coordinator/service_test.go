package coordinator

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

func TestSetServiceIsCompareAndSet(t *testing.T) {
	k := twoTypes(t)
	first := protocol.SetService{Type: "t", Activates: true, Record: protocol.ServiceRecord{
		Seq: 1, Active: protocol.ServiceCode{URL: "http://a/", Version: 1}, Previous: &protocol.ServiceCode{},
	}}
	revision := k.m.State().Revision()
	require.Empty(t, k.ask(SetService{Body: first}).Err)
	assert.Equal(t, revision, k.m.State().Revision(), "the shard map has not changed")
	want := first.Record
	want.Changed = k.m.State().Now()
	assert.Equal(t, want, k.m.State().Service("t"))
	assert.Zero(t, k.m.State().Service("u"))

	assert.Equal(t, CodeConflict, k.ask(SetService{Body: first}).Code)
	assert.Equal(t, CodeUnknownType, k.ask(SetService{Body: protocol.SetService{Type: "v"}}).Code)

	snapshot, err := k.m.Snapshot()
	require.NoError(t, err)
	s := NewState(Mutations{})
	require.NoError(t, s.Restore(snapshot))
	assert.Equal(t, want, s.Service("t"))

	apply := func(c protocol.SetService) Result {
		return s.Apply(s.Index()+1, 9, &protocol.Entry{
			Kind: protocol.KindSetService, Term: 9, Now: s.Now() + 5, SetService: &c,
		})
	}
	assert.Equal(t, CodeConflict, apply(first).Code, "it is checked again when applied")
	want.Seq, want.Shadow = 2, &protocol.ServiceCode{Module: [32]byte{1}}
	require.Empty(t, apply(protocol.SetService{Type: "t", Record: want}).Code)
	assert.Equal(t, want, s.Service("t"), "a shadow leaves the time of the swap")

	want.Seq++
	require.Empty(t, s.Apply(s.Index()+1, 9, &protocol.Entry{
		Kind: protocol.KindSetService, Term: 9, Now: s.Now() - 1000,
		SetService: &protocol.SetService{Type: "t", Record: want, Activates: true},
	}).Code)
	assert.Equal(t, s.Now()-1000, s.Service("t").Changed, "an earlier clock that was ahead does not count")
}
