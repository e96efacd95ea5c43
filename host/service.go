package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/hook"
)

// serviceLoader gives internal packages access to Runtime.loadService.
type serviceLoader = hook.Loader[Limits, Finding]

func (r *Runtime) newServiceLoader() serviceLoader {
	return func(ctx context.Context, wasm []byte, l Limits) (hook.Service[Finding], error) {
		s, err := r.loadService(ctx, wasm, l)
		if err != nil {
			return nil, err
		}
		return s, nil
	}
}

// service is the module of a service, ready for requests. docs/services/modules.md specifies its exports. It is safe
// for concurrent use: each call has an instance of its own, which starts from the same image.
type service struct{ wasm *prepared }

// describeRequest is the warm-up call of a service.
var describeRequest = []byte(`{"v":1,"op":"describe","type":"warm-up"}`)

var errServiceClosed = errors.New("the module is closed")

// loadService admits, compiles and initialises the module of a service. The error is a *RefusedError if the module is
// at fault.
func (r *Runtime) loadService(ctx context.Context, wasm []byte, l Limits) (*service, error) {
	m, err := r.compileAs(ctx, wasm, l, serviceABI)
	if err != nil {
		return nil, err
	}
	relay := newLogRelay(r.log.With("module", m.Digest().String()))
	relay.says, relay.tooMuch = "service says", "service logs too much"
	s := &service{wasm: &prepared{mod: m, relay: relay}}
	s.wasm.pool = newPool(s.ready)
	if err := s.prepare(ctx); err != nil {
		return nil, errors.Join(err, m.Close(ctx))
	}
	return s, nil
}

// prepare takes the image, and checks that the fuel of a call suffices for the smallest request.
func (s *service) prepare(ctx context.Context) error {
	w, m := s.wasm, s.wasm.mod
	timeout := m.rt.engine.initTimeout()
	in, err := m.instantiate(&w.memory)
	if err != nil {
		return m.refusal(RuleStart, err)
	}
	if rule, err := s.initialise(ctx, in, timeout); err != nil {
		return errors.Join(m.refusal(rule, err), in.close())
	}
	if !m.fresh() {
		w.image = in.snapshot()
	}
	in.begin(ctx, Limits{Fuel: m.limits.Fuel, Budget: timeout}, time.Now())
	if _, err := in.ask(in.call, describeRequest, maxOutput); err != nil {
		rule := RuleWarmUp
		if errors.Is(err, ErrFuel) {
			rule = RuleCallFuel
		}
		return errors.Join(m.refusal(rule, serviceError(err)), in.close())
	}
	if m.fresh() || !in.shrink(w.image.bytes) {
		return in.close()
	}
	w.pool.idle = append(w.pool.idle, in)
	return nil
}

// initialise runs the start section, _initialize and the warm-up. It returns the rule that a failure breaks.
func (s *service) initialise(ctx context.Context, in *instance, budget time.Duration) (Rule, error) {
	m := s.wasm.mod
	in.meter.yields = true
	in.begin(ctx, Limits{Fuel: m.limits.InitFuel, Budget: budget}, time.Now())
	rule, err := m.setUp(in)
	if err == nil {
		rule = RuleWarmUp
		_, err = in.ask(in.call, describeRequest, maxOutput)
	}
	err = lastWords(serviceError(err), &in.logs)
	lines, dropped := in.logs.take()
	s.wasm.relay.relay(ctx, lines, dropped)
	return rule, err
}

// ready makes an instance that a call can start from.
func (s *service) ready(ctx context.Context, budget time.Duration) (*instance, error) {
	in, err := s.wasm.mod.instantiate(&s.wasm.memory)
	if err != nil {
		return nil, err
	}
	in.meter.yields = true
	if s.wasm.image == nil {
		if _, err := s.initialise(ctx, in, budget); err != nil {
			return nil, errors.Join(err, in.close())
		}
	}
	return in, nil
}

// Call passes a request to the module, and returns a copy of the answer and the fuel used, also by a call that fails.
// The error wraps a *CallError if the module has run. Waiting for a processor does not count against the budget, so
// ctx should have a deadline.
func (s *service) Call(ctx context.Context, request []byte) (answer []byte, fuel int64, err error) {
	w, l := s.wasm, s.wasm.mod.limits
	in, since, err := w.pool.get(ctx, l.Budget)
	switch {
	case errors.Is(err, errClosed):
		return nil, 0, errServiceClosed
	case err != nil && ctx.Err() != nil:
		return nil, 0, context.Cause(ctx)
	case err != nil: // not wrapped, because a verdict in it is not about this request
		return nil, 0, errors.New("no instance of the module: " + err.Error())
	case w.image != nil && !in.restore(w.image):
		w.giveBack(w.pool, in, false)
		return nil, 0, fmt.Errorf("an instance of %s could not be reset to its image", w.mod.Digest())
	}
	in.begin(ctx, l, since)
	answer, err = in.ask(in.call, request, maxOutput)
	answer, fuel = bytes.Clone(answer), max(0, min(in.meter.used(), l.Fuel))
	lines, dropped := in.logs.take()
	w.giveBack(w.pool, in, err == nil)
	w.relay.relay(ctx, lines, dropped)
	if err != nil && w.mod.rt.isClosed() { // wazero reports that as a trap
		return nil, fuel, errRuntimeClosed
	}
	return answer, fuel, serviceError(err)
}

// maxResumes lets each turn of the largest call trap once.
const maxResumes = 256

// resumeAfter lets a module continue a call that has trapped, within the same fuel and budget. A language without
// exceptions has no other way to leave a handler. If the module returns 0, the last trap ends the call.
func (in *instance) resumeAfter(trap error) (uint64, error) {
	for range maxResumes {
		if !errors.Is(trap, ErrTrap) {
			break
		}
		if s := in.meter.over(); s != nil {
			return 0, guestError(s)
		}
		packed, err := in.invoke(in.resume)
		switch {
		case err != nil:
			trap = err
		case packed == 0:
			return 0, trap
		default:
			return packed, nil
		}
	}
	return 0, trap
}

// verdictError is a *CallError whose text does not name a strategy.
type verdictError struct{ call *CallError }

func (e verdictError) Error() string { return e.call.Verdict.String() + ": " + e.call.Detail }
func (e verdictError) Unwrap() error { return e.call }

func serviceError(err error) error {
	if call, ok := errors.AsType[*CallError](err); ok {
		return verdictError{call}
	}
	return err
}

// Warnings returns the findings that did not refuse the module.
func (s *service) Warnings() []Finding { return slices.Clone(s.wasm.mod.findings) }

// Close releases the module. Calls that are running end as they would have.
func (s *service) Close(ctx context.Context) error {
	return errors.Join(s.wasm.pool.close(), s.wasm.mod.Close(ctx))
}
