package host

import (
	"context"
	"errors"
	"time"

	"github.com/droverhq/drover/internal/protocol/decision"
	"github.com/droverhq/drover/pluginapi"
)

// prepareSearch gives a prepared policy its own instances of its search, and makes the warm-up call with both.
func (s *Strategy) prepareSearch(ctx context.Context, timeout time.Duration) (err error) {
	m := s.wasm.mod
	s.search, err = m.search.prepare(ctx, s.config, timeout, WithName(s.name))
	if err != nil {
		return refusalOfSearch(err)
	}
	s.fractions = s.search.fractions && !s.fixed
	sc := scratches.Get().(*scratch)
	defer sc.release()
	sc.rec, sc.snap = Record{Op: pluginapi.OpRebalance}, *warmUp()
	sc.snap.Config = s.config
	l := Limits{Fuel: s.limitsFor(&sc.snap, nil).Fuel, Budget: timeout}
	in, err := s.callWasm(ctx, s.wasm.pool, sc, l, mostOutputOf(pluginapi.OpRebalance, len(sc.snap.Owners)))
	if in != nil {
		err = lastWords(err, &in.logs)
		s.wasm.giveBack(s.wasm.pool, in, err == nil)
	}
	if err == nil {
		_, err = readPlan(&decision.Checker{}, &sc.snap, sc.rec.Output)
	}
	return m.refusal(trialFailure(err, l.Fuel))
}

// warmUpTerms is the warm-up of a policy that has a search.
func (s *Strategy) warmUpTerms(in *instance, snap *pluginapi.Snapshot) error {
	_, terms, err := in.askTerms(pluginapi.AppendInput(nil, pluginapi.OpRebalance, snap, nil), snap)
	if err == nil && s.search == nil { // still in Prepare, so no call reads it yet
		s.priced, s.reads = terms.Priced, readsOfPolicy(terms)
	}
	return err
}

// askTerms returns the terms that a search needs, as the policy wrote them and decoded. Both lie in its memory.
func (in *instance) askTerms(input []byte, snap *pluginapi.Snapshot) ([]byte, *pluginapi.Terms, error) {
	out, err := in.ask(in.terms, input, mostTermsOutput(snap))
	if err != nil {
		return nil, nil, err
	}
	terms, err := readTerms(snap, out)
	if err == nil && terms == nil {
		err = badOutput("%s returned null, but the module has a search", exportTerms)
	}
	return out, terms, err
}

// askSearch asks a policy whose meter has begun for its terms, and its search for the output. It returns the fuel that
// both have used.
func (s *Strategy) askSearch(ctx context.Context, policy *instance, sc *scratch, l Limits, since time.Time,
	most uint32) (used int64, err error) {
	rec, w := &sc.rec, s.search.wasm
	sc.derived = s.appendTermsInput(sc.derived[:0], &sc.snap)
	encoded, terms, err := policy.askTerms(sc.derived, &sc.snap)
	used = policy.meter.used()
	if err == nil {
		err = s.checkNamedLoads(terms)
	}
	if err != nil {
		return used, err
	}
	sc.derived = appendSearchInput(sc.derived[:0], rec.Op, &sc.snap, sc.shards, terms)
	p := w.pool
	if rec.Op == opGoal {
		p = w.goalPool
	}
	in, _, err := s.search.borrow(ctx, p, l.Budget) // it never waits: the policy's pool is as large
	if in != nil {
		defer func() { w.giveBack(p, in, err == nil) }()
	}
	if err != nil {
		return used, err
	}
	in.begin(ctx, Limits{Fuel: l.Fuel - used, Budget: l.Budget}, since)
	in.meter.others, in.policy, in.priceErr = used, policy, nil
	out, err := in.decide(rec.Op, sc.derived, encoded, most)
	in.policy = nil
	policy.logs.adopt(&in.logs)
	if err == nil { // the instance is given back before the output is read
		sc.output = append(sc.output[:0], out...)
		rec.Output = sc.output
	}
	rec.Pages = in.pages()
	return used + in.meter.used(), err
}

// decide hands a search the terms and the input.
func (in *instance) decide(op pluginapi.Op, input, terms []byte, most uint32) (out []byte, err error) {
	ptr, err := in.invoke(in.termsBuffer, uint32(len(terms)))
	if err == nil && !in.mod.Memory().Write(uint32(ptr), terms) {
		err = badOutput("%s(%d) returned %d, which does not leave room", exportTermsBuffer, len(terms), uint32(ptr))
	}
	if err == nil {
		out, err = in.ask(in.export(op), input, most)
	}
	if in.priceErr != nil {
		return nil, in.priceErr
	}
	call, failed := errors.AsType[*CallError](err)
	if failed && call.Verdict != VerdictFuel && call.Verdict != VerdictBudget {
		call.Detail = "the search: " + call.Detail
	}
	return out, err
}

// droverPrice forwards a search's question to its policy. The policy may spend what the search has left, and the search
// pays for it.
func droverPrice(in *instance, stack []uint64) {
	in.meter.charge(0)
	if in.policy == nil {
		panic(&stop{verdict: VerdictTrap, detail: "there is no price before there are terms"})
	}
	policy := &in.policy.meter
	before := policy.used()
	policy.takeOver(&in.meter)
	price, err := in.policy.invoke(in.policy.price, uint32(stack[0]), uint32(stack[1]))
	in.meter.pay(policy.used() - before)
	if err != nil {
		in.priceErr = err
		panic(&stop{verdict: VerdictTrap, detail: exportPrice + " failed"})
	}
	stack[0] = price
}
