package host

import (
	"bytes"
	"context"
	"fmt"

	"github.com/droverhq/drover/pluginapi"
)

// Terms asks a policy for its terms, within the limits of a rebalance. It returns nil if the strategy exports none.
// The call decides nothing, so it leaves no record. The error is a *CallError if the strategy is at fault.
func (s *Strategy) Terms(ctx context.Context, snap *pluginapi.Snapshot) (*pluginapi.Terms, error) {
	input := *snap
	s.complete(&input, nil)
	if s.native != nil {
		return s.nativeTerms(&input)
	}
	if !s.wasm.hasTerms {
		return nil, nil
	}
	sc := scratches.Get().(*scratch)
	defer sc.release()
	sc.input = s.appendTermsInput(sc.input[:0], &input)
	sc.rec = Record{Op: opTerms, Input: sc.input}
	in, err := s.callWasm(ctx, s.wasm.goalPool, sc, s.limitsFor(snap, nil), mostTermsOutput(snap))
	if in != nil {
		lines, dropped := in.logs.take()
		s.wasm.relay.relay(ctx, lines, dropped)
		defer s.wasm.giveBack(s.wasm.goalPool, in, err == nil)
	}
	if err != nil {
		return nil, err
	}
	return readTerms(snap, bytes.Clone(sc.rec.Output))
}

// opTerms selects the export in callWasm. It appears in no input and no record.
const opTerms pluginapi.Op = 0xfe

// nativeTerms encodes the answer, so that it gets the same checks as a module's.
func (s *Strategy) nativeTerms(snap *pluginapi.Snapshot) (terms *pluginapi.Terms, err error) {
	stater, states := s.native.(pluginapi.TermStater)
	if !states {
		return nil, nil
	}
	defer func() {
		p := recover()
		if p != nil {
			err = &CallError{Verdict: VerdictTrap, Detail: cleanPanic(fmt.Sprintf("panic: %v", p))}
		}
	}()
	t, err := stater.Terms(snap)
	if err != nil {
		return nil, badAnswer(err)
	}
	return readTerms(snap, pluginapi.AppendTerms(nil, &t))
}

// groupsPerShard is the size of the groups of four spreads, in bytes.
const groupsPerShard = 16

// mostTermsOutput is the longest output of drover_terms, in bytes.
func mostTermsOutput(snap *pluginapi.Snapshot) uint32 {
	each := 8*int64(len(snap.Nodes)) + int64(len(snap.Owners))/8
	return uint32(min(outputBase+pluginapi.MaxTerms*each+groupsPerShard*int64(len(snap.Owners)), maxOutput))
}

func readTerms(snap *pluginapi.Snapshot, out []byte) (*pluginapi.Terms, error) {
	t, err := pluginapi.DecodeTerms(out, snap)
	if err != nil {
		return nil, badAnswer(err)
	}
	for i := 0; t != nil && i < len(t.List); i++ {
		t.List[i].Name = clean(t.List[i].Name, maxText)
	}
	return t, nil
}
