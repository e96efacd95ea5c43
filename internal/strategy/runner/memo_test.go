package runner

import (
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
)

// memoInputs records the memo of each input.
type memoInputs struct {
	sync.Mutex
	active, shadow []byte
}

func (m *memoInputs) Record(r *host.Record) {
	m.Lock()
	defer m.Unlock()
	if in, _ := pluginapi.DecodeInput(r.Input); r.Shadow {
		m.shadow = in.Snapshot.Memo
	} else {
		m.active = in.Snapshot.Memo
	}
}

// scripted decides by the seed: it fails on 0, and otherwise adds its name to the memo.
type scripted struct{ name byte }

func (scripted) Allocate(_ *pluginapi.Snapshot, shards []uint32) (pluginapi.Homes, error) {
	return pluginapi.Homes{Nodes: make([]int, len(shards))}, nil
}

func (c scripted) Rebalance(s *pluginapi.Snapshot) (pluginapi.Plan, error) {
	if s.Seed == 0 {
		return pluginapi.Plan{}, assert.AnError
	}
	return pluginapi.Plan{Memo: append(slices.Clone(s.Memo), c.name)}, nil
}

func TestMemoLifetime(t *testing.T) {
	b, seen := newBench(t), &memoInputs{}
	install := func(name byte) protocol.StrategySpec {
		spec := specOf([]byte{name})
		native, err := host.NewNative(string(name), scripted{name}, nil, host.WithRecorder(seen))
		require.NoError(t, err)
		l := &loading{key: keyOf(spec), done: make(chan struct{}), cancel: func() {}, strategy: native}
		close(l.done)
		b.loaded[l.key] = l
		return spec
	}
	active, shadow := install('a'), install('s')
	b.PrepareShadow("t", shadow)
	in := input(2)
	ask := coordinator.AskStrategy{Type: "t", Spec: active, Op: pluginapi.OpRebalance, Input: in, Term: 1, Seq: 1}
	shadowSeq := uint64(1)
	next := func(why, wantActive, wantShadow string) {
		t.Helper()
		ask.Shadow = &coordinator.ShadowAsk{Term: ask.Term, Against: ask.Seq, Seq: shadowSeq, Spec: shadow, Input: in}
		b.Ask(ask)
		b.wg.Wait()
		assert.Equal(t, []string{wantActive, wantShadow}, []string{string(seen.active), string(seen.shadow)}, why)
		require.Nil(t, in.Memo, "the coordinator's input is left alone")
	}
	in.Seed = 1
	next("at first", "", "")
	next("each has its own", "a", "s")
	ask.Op, ask.Shards = pluginapi.OpAllocate, []uint32{0}
	next("an allocation gets it", "aa", "ss")
	ask.Op, ask.Shards = pluginapi.OpRebalance, nil
	next("and leaves it", "aa", "ss")
	shadowSeq++
	next("another shadow", "aaa", "")
	ask.Seq++
	next("a swap", "", "")
	ask.Term++
	next("an election", "", "")
	in.Seed = 0
	next("a failure", "a", "s")
	in.Seed = 1
	next("after it", "", "")
	ask.Type = "other"
	b.PrepareShadow("other", shadow)
	next("another type", "", "")
}

func TestTimeoutKeepsTheMemo(t *testing.T) {
	var m memo
	m.update(pluginapi.OpRebalance, &host.Decision{Plan: pluginapi.Plan{Memo: []byte{1}}})
	m.update(pluginapi.OpRebalance, &host.Decision{Err: &host.CallError{Verdict: host.VerdictBudget}})
	assert.Equal(t, []byte{1}, m.addTo(input(1)).Memo)
}
