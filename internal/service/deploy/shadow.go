package deploy

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/service/batcher"
)

const (
	// A shadow is busy for at most one part in shadowShare of the time, and may save up shadowBurst. That is half of
	// the tenth of the throughput that it may cost, since it also causes garbage collection.
	shadowShare = 20
	shadowBurst = 100 * time.Millisecond
	maxDebt     = 250 * time.Millisecond // so that one timeout does not stop the shadow for minutes

	shadowQueue    = 8 // calls
	maxDifferences = 20
)

// throttle is a token bucket of time.
type throttle struct {
	credit time.Duration
	at     time.Time
}

func (t *throttle) allows(now time.Time) bool {
	t.credit, t.at = min(t.credit+now.Sub(t.at)/shadowShare, shadowBurst), now
	return t.credit > 0
}

func (t *throttle) spend(d time.Duration) { t.credit = max(t.credit-d, -maxDebt) }

// sample is a call that the active code has answered.
type sample struct {
	entities []*contract.Entity // with the answered turns alone
	results  []*contract.Result
	turns    uint64
	reads    []string // of the active code
}

// shadow repeats calls on other code, one at a time, and compares the outcomes.
type shadow struct {
	typeName string
	code     contract.Code
	isModule bool
	version  int // of its state
	timeout  time.Duration
	queue    chan sample
	now      func() time.Time // the cluster's time
	life     context.Context  // ends with the shadow
	dryRuns  *batcher.Batcher // nil until the first; guarded by Host.mu

	mu          sync.Mutex
	throttle    throttle
	counts      spec.ServiceShadowView
	differences []spec.ServiceDifferenceView // oldest first
}

func newShadow(
	typeName string, code contract.Code, isModule bool, version int, timeout time.Duration, now func() time.Time,
) *shadow {
	return &shadow{
		typeName: typeName, code: code, isModule: isModule, version: version, timeout: timeout, now: now,
		queue: make(chan sample, shadowQueue), throttle: throttle{shadowBurst, time.Now()},
	}
}

// offer queues a call, or counts it as skipped. It never waits.
func (s *shadow) offer(entities []*contract.Entity, results []*contract.Result, reads []string) {
	c := sample{reads: reads}
	for _, r := range results {
		if r != nil {
			c.turns += uint64(len(r.Turns))
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.queue) == cap(s.queue) || !s.throttle.allows(time.Now()) { // machine clock: only for intervals
		s.counts.Skipped += c.turns
		return
	}
	for i, r := range results {
		switch {
		case r == nil:
		case entities[i].Turns[0].Answer == contract.CheckAnswer: // the shadow's library may not know it
			c.turns -= uint64(len(r.Turns))
		case entities[i].Version > s.version:
			s.counts.Skipped += uint64(len(r.Turns))
			s.counts.NewerState += uint64(len(r.Turns))
			c.turns -= uint64(len(r.Turns))
		default: // the runtime goes on using what it has passed
			e, result := *entities[i], *r
			e.Turns, result.Turns = slices.Clone(e.Turns[:len(r.Turns)]), slices.Clone(r.Turns)
			c.entities, c.results = append(c.entities, &e), append(c.results, &result)
		}
	}
	if c.turns > 0 {
		s.queue <- c // only offer sends, under mu
	}
}

func (s *shadow) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case c := <-s.queue:
			step := len(c.entities)
			if s.isModule {
				step = 1
			}
			for i := 0; i < len(c.entities); i += step {
				s.call(ctx, c.entities[i:i+step], c.results[i:i+step], c.reads)
			}
		}
	}
}

func (s *shadow) call(ctx context.Context, entities []*contract.Entity, active []*contract.Result, reads []string) {
	var turns uint64
	for _, e := range entities {
		turns += uint64(len(e.Turns))
	}
	began := time.Now()
	s.mu.Lock()
	allowed := s.throttle.allows(began)
	if !allowed {
		s.counts.Skipped += turns
	}
	s.mu.Unlock()
	if !allowed {
		return
	}

	results, invalid, err := s.ask(ctx, entities)
	fault, isFault := errors.AsType[*contract.Fault](err)
	switch {
	case isFault && turns == 1:
		s.record(entities[0], compare(entities[0], active[0], contract.Failure(fault.Text), reads))
	case isFault: // as active code it would have got the batch in parts
		s.update(func(c *spec.ServiceShadowView) { c.Skipped += turns })
	case err != nil:
		s.fail(turns, err)
	default:
		for i, e := range entities {
			if invalid != nil && invalid[i] != nil {
				s.fail(uint64(len(e.Turns)), invalid[i])
			} else {
				s.record(e, compare(e, active[i], results[i], reads))
			}
		}
	}
	s.mu.Lock()
	s.throttle.spend(time.Since(began))
	s.mu.Unlock()
}

func (s *shadow) ask(ctx context.Context, entities []*contract.Entity) ([]*contract.Result, []error, error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	body, err := s.code.Call(ctx, contract.AppendTurns(nil, s.typeName, entities))
	if err != nil {
		return nil, nil, err
	}
	return contract.DecodeResults(body, entities)
}

func (s *shadow) update(f func(*spec.ServiceShadowView)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(&s.counts)
}

func (s *shadow) fail(turns uint64, err error) {
	s.update(func(c *spec.ServiceShadowView) { c.Errors, c.LastError = c.Errors+turns, clip(err.Error()) })
}

func (s *shadow) record(e *contract.Entity, mismatches []*mismatch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts.Skipped += uint64(len(e.Turns) - len(mismatches))
	for i, m := range mismatches {
		count := spec.ServiceCommandView{Command: batcher.TurnName(&e.Turns[i]), Compared: 1}
		if m != nil {
			count.Different = 1
			name := count.Command
			if alarm := e.Turns[i].Alarm; alarm != "" {
				name = "alarm " + alarm // with its item, since only admins see differences
			}
			s.differences = append(s.differences, spec.ServiceDifferenceView{
				Time: timestamp(s.now()), ID: e.ID, Command: name,
				Message: clip(string(e.Turns[i].Message)), Path: m.path, Active: m.active, Shadow: m.shadow,
			})
		}
		addCounts(&s.counts, count)
	}
	s.differences = slices.Delete(s.differences, 0, max(len(s.differences)-maxDifferences, 0))
}

func (s *shadow) snapshot() (spec.ServiceShadowView, []spec.ServiceDifferenceView) {
	s.mu.Lock()
	defer s.mu.Unlock()
	counts := s.counts
	counts.Commands = slices.Clone(counts.Commands)
	return counts, slices.Clone(s.differences)
}

// addCounts adds to the totals and to the counts of a command.
func addCounts(v *spec.ServiceShadowView, c spec.ServiceCommandView) {
	find := func(name string) (int, bool) {
		return slices.BinarySearchFunc(v.Commands, name, func(c spec.ServiceCommandView, name string) int {
			return strings.Compare(c.Command, name)
		})
	}
	i, found := find(c.Command)
	if !found && len(v.Commands) >= batcher.MaxCommands {
		c.Command = batcher.OtherCommands
		i, found = find(batcher.OtherCommands)
	}
	if !found {
		v.Commands = slices.Insert(v.Commands, i, spec.ServiceCommandView{Command: c.Command})
	}
	v.Commands[i].Compared += c.Compared
	v.Commands[i].Different += c.Different
	v.Compared += c.Compared
	v.Different += c.Different
}
