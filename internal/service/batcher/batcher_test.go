package batcher

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/datamodel/contract"
)

// fake is a service that replies with the message of each turn. A call with turns takes a millisecond.
type fake struct {
	mu        sync.Mutex
	version   int
	down      error // of every request
	hangs     bool
	calls     []*contract.Request
	describes int
	running   int
	peaks     []int // running, at the beginning of each call

	// intercept may answer a call with turns.
	intercept func(ctx context.Context, r *contract.Request) ([]byte, error)
}

func (f *fake) with(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *fake) Call(ctx context.Context, body []byte) ([]byte, error) {
	r := &contract.Request{}
	if err := json.Unmarshal(body, r); err != nil {
		panic(err)
	}
	var version int
	var down error
	var hangs bool
	if r.Op == contract.OpDescribe {
		f.with(func() { version, down, hangs, f.describes = max(f.version, 1), f.down, f.hangs, f.describes+1 })
		if hangs {
			return nil, wait.For(ctx, time.Hour)
		}
		return fmt.Appendf(nil, `{"v":1,"name":"fake","version":%d}`, version), down
	}
	f.with(func() { f.running++; f.calls, f.peaks = append(f.calls, r), append(f.peaks, f.running) })
	defer f.with(func() { f.running-- })
	if err := wait.For(ctx, time.Millisecond); err != nil {
		return nil, err
	}
	switch f.with(func() { version, down, hangs = max(f.version, 1), f.down, f.hangs }); {
	case hangs:
		return nil, wait.For(ctx, time.Hour)
	case down != nil:
		return nil, down
	case r.Op == contract.OpEffect:
		return json.Marshal(contract.Answer{Value: r.Message})
	case f.intercept != nil:
		if body, err := f.intercept(ctx, r); body != nil || err != nil {
			return body, err
		}
	}
	var results contract.Results
	for _, e := range r.Entities {
		result := &contract.Result{Version: version, State: []byte("0")}
		for _, t := range e.Turns {
			o := contract.Outcome{Reply: t.Message}
			o.Keep = t.Command == "invalid"
			result.Turns = append(result.Turns, o)
		}
		results.Entities = append(results.Entities, result)
	}
	return json.Marshal(results)
}

func turnsOf(r *contract.Request) (names []string) {
	for _, e := range r.Entities {
		for _, t := range e.Turns {
			names = append(names, t.Name())
		}
	}
	return names
}

// run runs a test on a fake clock, with a Batcher whose code has been described.
func run(t *testing.T, name string, cfg Config, test func(t *testing.T, b *Batcher, f *fake)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			b, f := New(cfg), &fake{}
			defer b.Close()
			b.Activate(Target{Turns: f, Effects: f})
			_, err := b.Describe(t.Context())
			require.NoError(t, err)
			test(t, b, f)
		})
	})
}

func entity(id int, commands ...string) *contract.Entity {
	e := &contract.Entity{ID: strconv.Itoa(id)}
	for i, c := range commands {
		e.Turns = append(e.Turns, contract.Turn{Command: c, Message: fmt.Appendf(nil, "[%d,%d]", id, i)})
	}
	return e
}

func oks(n int) []string { return slices.Repeat([]string{"ok"}, n) }

// play runs all turns of an entity, as the runtime does. It returns "ok", "failed: TEXT" or the error for each.
func play(t *testing.T, b *Batcher, e *contract.Entity) (outcomes []string) {
	for rest := *e; len(rest.Turns) > 0; rest.Turns = e.Turns[len(outcomes):] {
		result, err := b.Turns(t.Context(), &rest)
		if err != nil {
			outcomes = append(outcomes, err.Error())
			continue
		}
		for i, o := range result.Turns {
			if o.Failed != nil {
				outcomes = append(outcomes, "failed: "+*o.Failed)
			} else if assert.Equal(t, rest.Turns[i].Message, o.Reply) {
				outcomes = append(outcomes, "ok")
			}
		}
	}
	return outcomes
}

// playAll starts the entities in order, and returns their outcomes.
func playAll(t *testing.T, b *Batcher, entities ...*contract.Entity) [][]string {
	outcomes := make([][]string, len(entities))
	var wg sync.WaitGroup
	for i, e := range entities {
		wg.Go(func() { outcomes[i] = play(t, b, e) })
		synctest.Wait()
	}
	wg.Wait()
	return outcomes
}

func many(n int, commands ...string) (entities []*contract.Entity) {
	for i := range n {
		entities = append(entities, entity(i, commands...))
	}
	return entities
}

func sizes(f *fake) (turns []int) {
	for _, r := range f.calls {
		turns = append(turns, len(turnsOf(r)))
	}
	return turns
}

func TestBatches(t *testing.T) {
	run(t, "a free call is not delayed, and the next takes what waits", Config{Calls: 2},
		func(t *testing.T, b *Batcher, f *fake) {
			began := time.Now()
			playAll(t, b, many(10, "ok")...)
			require.Equal(t, []int{1, 1, 8}, sizes(f))
			require.Equal(t, 2*time.Millisecond, time.Since(began))
			require.EqualValues(t, 10, b.Stats().Turns[TurnReply])
		})
	run(t, "turns", Config{Calls: 1}, func(t *testing.T, b *Batcher, f *fake) {
		playAll(t, b, many(6, oks(65)...)...)
		require.Equal(t, []int{64, 256}, sizes(f)[:2])
	})
	run(t, "bytes", Config{Calls: 1}, func(t *testing.T, b *Batcher, f *fake) {
		entities := many(4, "ok")
		for _, e := range entities[1:3] {
			e.Version, e.State = 1, []byte(strconv.Quote(strings.Repeat("x", 600_000)))
		}
		playAll(t, b, entities...)
		require.Equal(t, []int{1, 2, 1}, sizes(f))

		e := entity(0, "ok", "ok")
		e.Turns[0].Message = make([]byte, contract.MaxBody)
		require.Equal(t, []string{"failed: " + errRequestTooLarge.Text, "ok"}, play(t, b, e))
	})
	run(t, "a module gets one entity", Config{Calls: 1}, func(t *testing.T, b *Batcher, f *fake) {
		b.Activate(Target{Turns: f, Module: true})
		playAll(t, b, many(3, "ok", "ok")...)
		require.Equal(t, []int{2, 2, 2}, sizes(f))
	})
	run(t, "background work has calls of its own", Config{Calls: 1}, func(t *testing.T, b *Batcher, f *fake) {
		entities := many(600, "ok")
		for _, e := range entities {
			e.Unproven = true
		}
		for _, e := range entities[:300] {
			e.Turns[0].Command, e.Turns[0].Alarm, e.Background = "", "ring", true
		}
		playAll(t, b, entities...)
		require.Equal(t, []int{1, admission.UnknownTurns, 256, 256, 43, 28}, sizes(f))
		for i, call := range f.calls {
			require.Equal(t, sizes(f)[i]*((i+1)%2), strings.Count(fmt.Sprint(turnsOf(call)), "ring"))
		}
	})
	run(t, "a free call gathers turns", Config{Calls: 2}, func(t *testing.T, b *Batcher, f *fake) {
		entities := many(9, "ok")
		for _, e := range entities {
			e.Gather, e.CallTurns = time.Second, 4
		}
		playAll(t, b, entities...)
		require.Equal(t, []int{4, 4, 1}, sizes(f))
	})
	run(t, "background work leaves a call free", Config{Calls: 3}, func(t *testing.T, b *Batcher, f *fake) {
		entities := many(6, "ok")
		for _, e := range entities[:5] {
			e.Background = true
		}
		playAll(t, b, entities...)
		require.Equal(t, []int{1, 1, 1, 3}, sizes(f))
	})
	run(t, "cancellation concerns one entity", Config{Calls: 1}, func(t *testing.T, b *Batcher, f *fake) {
		var wg sync.WaitGroup
		// The first is in its own call, the second in the queue, and the third in a call with the last.
		for i, after := range []time.Duration{200, 100, 700} {
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), after*time.Microsecond)
				defer cancel()
				began := time.Now()
				_, err := b.Turns(ctx, entity(i, "ok"))
				assert.ErrorIs(t, err, context.DeadlineExceeded)
				assert.Equal(t, after*time.Microsecond, time.Since(began))
			})
			synctest.Wait()
		}
		require.Equal(t, oks(1), play(t, b, entity(3, "ok")))
		wg.Wait()
		require.Equal(t, []int{1, 2}, sizes(f))
	})
}

type overloaded struct{ error }

func (overloaded) Transient() bool { return true }

func TestAFailingTurnIsIsolated(t *testing.T) {
	for name, tc := range map[string]struct {
		body, want string
		err        error
	}{
		"fault":        {err: &contract.Fault{Text: "out of fuel"}, want: "failed: out of fuel"},
		"status":       {err: errors.New("500"), want: "failed: 500"},
		"not JSON":     {body: "<html>", want: "failed: the answer of the service is invalid at $: want an object"},
		"invalid part": {want: "turns[0]: want keep only with refused"},
		"timeout":      {want: "the service is unavailable: no answer within 5s"},
	} {
		run(t, name, Config{Calls: 2}, func(t *testing.T, b *Batcher, f *fake) {
			f.intercept = func(ctx context.Context, r *contract.Request) ([]byte, error) {
				switch {
				case name == "invalid part" || !slices.Contains(turnsOf(r), "invalid"):
					return nil, nil
				case name == "timeout":
					return nil, wait.For(ctx, time.Hour)
				}
				return []byte(tc.body), tc.err
			}
			var mu sync.Mutex
			observed := 0
			b.Observe(func(c Call) {
				mu.Lock()
				defer mu.Unlock()
				for _, r := range c.Results {
					observed += len(r.Turns)
				}
			})
			entities, began := many(20, oks(9)...), time.Now()
			entities[7].Turns[5].Command = "invalid"
			outcomes := playAll(t, b, entities...)
			require.Contains(t, outcomes[7][5], tc.want)
			outcomes[7][5] = "ok"
			require.Equal(t, oks(180), slices.Concat(outcomes...))
			require.Less(t, time.Since(began), 16*time.Second)
			require.EqualValues(t, 180, uint64(observed)+b.Stats().Turns[TurnUnavailable])
		})
	}
}

func TestFailures(t *testing.T) {
	refused := errors.New("refused")
	run(t, "a restart goes unseen, and calls double after it", Config{}, func(t *testing.T, b *Batcher, f *fake) {
		time.AfterFunc(time.Millisecond/2, func() { f.with(func() { f.down = refused }) })
		time.AfterFunc(1999*time.Millisecond, func() { f.with(func() { f.down, f.peaks = nil, nil }) })
		require.Equal(t, oks(40*64), slices.Concat(playAll(t, b, many(40, oks(64)...)...)...))
		require.Equal(t, []int{1, 1, 2}, f.peaks[:3])
		require.Equal(t, 4, slices.Max(f.peaks))
	})
	run(t, "a crash fails no turn, even if the service is back at once", Config{},
		func(t *testing.T, b *Batcher, f *fake) {
			answers := [][]byte{nil, []byte(`{"entities":[`)}
			f.intercept = func(context.Context, *contract.Request) (body []byte, err error) {
				if len(answers) > 0 {
					if body, answers = answers[0], answers[1:]; body == nil {
						err = errors.New("broken")
					}
				}
				return body, err
			}
			require.Equal(t, oks(1), play(t, b, entity(0, "ok")))
		})
	for _, restart := range []time.Duration{300 * time.Millisecond, 5 * time.Second} {
		run(t, "a turn that crashes the service fails", Config{}, func(t *testing.T, b *Batcher, f *fake) {
			crashes := 0
			f.intercept = func(_ context.Context, r *contract.Request) ([]byte, error) {
				if !slices.Contains(turnsOf(r), "poison") {
					return nil, nil
				}
				f.with(func() { f.down, crashes = refused, crashes+1 })
				time.AfterFunc(restart, func() { f.with(func() { f.down = nil }) })
				return nil, errors.New("broken")
			}
			var outcome string
			for i := 0; i < 20 && !strings.HasPrefix(outcome, "failed"); i++ { // as an alarm would
				outcome = play(t, b, entity(0, "poison"))[0]
				<-time.After(6 * time.Second)
				require.Equal(t, oks(1), play(t, b, entity(0, "ok")))
			}
			require.Contains(t, outcome, "the service has stopped each time")
			require.Equal(t, attempts, crashes)
		})
	}
	run(t, "overload fails no turn", Config{}, func(t *testing.T, b *Batcher, f *fake) {
		f.intercept = func(context.Context, *contract.Request) ([]byte, error) {
			return nil, overloaded{errors.New("503")}
		}
		require.Equal(t, []string{"the service is unavailable: 503"}, play(t, b, entity(0, "ok")))
	})
	run(t, "down", Config{}, func(t *testing.T, b *Batcher, f *fake) {
		f.with(func() { f.down = refused })
		for _, wait := range []time.Duration{retryFor, 0} {
			began := time.Now()
			require.Equal(t, []string{"the service is unavailable: refused"}, play(t, b, entity(0, "ok")))
			require.InDelta(t, wait, time.Since(began), float64(2*describeGap))
			require.ErrorIs(t, b.Status().Err, refused)
		}
		f.with(func() { f.down = nil })
		require.Equal(t, oks(1), play(t, b, entity(0, "ok")), "the request is the probe")
		require.NoError(t, b.Status().Err)
	})
	run(t, "down from the start", Config{}, func(t *testing.T, b *Batcher, _ *fake) {
		f := &fake{down: refused}
		b.Activate(Target{Turns: f})
		_, err := b.Describe(t.Context())
		require.ErrorIs(t, err, refused)
		f.with(func() { f.down = nil })
		<-time.After(2 * probeEvery)
		require.NoError(t, b.Status().Err, "without traffic")
	})
	run(t, "a service that hangs", Config{}, func(t *testing.T, b *Batcher, f *fake) {
		f.with(func() { f.hangs = true })
		began := time.Now()
		for _, outcomes := range playAll(t, b, many(50, "ok")...) {
			require.Contains(t, outcomes[0], "unavailable: no answer within")
		}
		require.Equal(t, 5*time.Second+checkTimeout, time.Since(began))
		go play(t, b, entity(0, "ok"))
		synctest.Wait()
		began = time.Now()
		require.Contains(t, play(t, b, entity(1, "ok"))[0], "unavailable")
		require.Zero(t, time.Since(began), "while another probes")
	})
	run(t, "calls shrink to what a slow service manages", Config{Calls: 1}, func(t *testing.T, b *Batcher, f *fake) {
		f.intercept = func(ctx context.Context, r *contract.Request) ([]byte, error) {
			return nil, wait.For(ctx, time.Duration(len(turnsOf(r)))*100*time.Millisecond)
		}
		require.Equal(t, oks(1000), slices.Concat(playAll(t, b, many(1000, "ok")...)...))
		require.LessOrEqual(t, b.Stats().Calls[CallTimeout], uint64(4))
	})
}

func TestAModuleThatRunsOutOfTimeBlocksNoOtherEntity(t *testing.T) {
	const budget = 250 * time.Millisecond
	run(t, "with a single call", Config{Calls: 1}, func(t *testing.T, b *Batcher, f *fake) {
		f.intercept = func(ctx context.Context, r *contract.Request) ([]byte, error) {
			if slices.Contains(turnsOf(r), "loop") {
				return nil, errors.Join(wait.For(ctx, budget), errors.New("budget"))
			}
			return nil, nil
		}
		b.Activate(Target{Turns: f, Module: true, Description: &contract.Description{Version: 1}})
		var looping sync.WaitGroup
		looping.Go(func() {
			for _, outcome := range play(t, b, entity(0, slices.Repeat([]string{"loop"}, 64)...)) {
				assert.Contains(t, outcome, "unavailable: budget")
			}
		})
		overtaken := 0
		for range 50 {
			began := time.Now()
			assert.Equal(t, oks(1), play(t, b, entity(1, "add")))
			overtaken += max(int(time.Since(began)/budget)-1, 0)
			assert.NoError(t, b.Status().Err)
		}
		// An add waits for the call under way. Only retries go before it, and halving 64 turns takes six of them.
		assert.LessOrEqual(t, overtaken, 6)
		looping.Wait()
	})
}

func TestVersions(t *testing.T) {
	stored := entity(0, "ok")
	stored.Version, stored.State = 2, []byte("0")
	run(t, "a newer state is not sent", Config{}, func(t *testing.T, b *Batcher, f *fake) {
		outcomes := playAll(t, b, append(slices.Repeat([]*contract.Entity{stored}, 20), entity(1, "ok"))...)
		require.Contains(t, outcomes[0][0], "state has version 2, but the code of the service has version 1")
		require.Equal(t, oks(1), outcomes[20])
		f.with(func() {
			require.Len(t, f.calls, 1)
			require.LessOrEqual(t, f.describes, 3)
			f.version = 2
		})
		require.Equal(t, oks(1), play(t, b, stored))

		f.with(func() { f.version = 1 })
		require.Regexp(t, "^the entity's state has version 2, but the code", play(t, b, stored)[0])
	})
	run(t, "the description is kept current", Config{}, func(t *testing.T, b *Batcher, f *fake) {
		f.with(func() { f.version = 2 })
		play(t, b, entity(0, "ok"))
		<-time.After(2 * describeGap)
		require.Equal(t, 2, b.Status().Description.Version)
		f.with(func() { f.version = 3 })
		<-time.After(describeEvery)
		require.Equal(t, 3, b.Status().Description.Version)
	})
}

func TestActivate(t *testing.T) {
	run(t, "calls end on the old code, and the queue moves", Config{Calls: 1}, func(t *testing.T, b *Batcher, f *fake) {
		next, checked := &fake{}, make(chan struct{})
		time.AfterFunc(time.Millisecond/2, func() {
			defer close(checked)
			began := time.Now()
			<-b.Activate(Target{Turns: next})
			assert.Equal(t, time.Millisecond/2, time.Since(began))
		})
		require.Equal(t, oks(5), slices.Concat(playAll(t, b, many(5, "ok")...)...))
		<-checked
		require.Equal(t, []int{1}, sizes(f))
	})
	run(t, "Close", Config{Calls: 1}, func(t *testing.T, b *Batcher, _ *fake) {
		time.AfterFunc(time.Millisecond/2, b.Close)
		require.Equal(t, [][]string{oks(1), {errClosed.Error()}}, playAll(t, b, many(2, "ok")...))
	})
}

func TestEffects(t *testing.T) {
	run(t, "are bounded", Config{Effects: 3}, func(t *testing.T, b *Batcher, f *fake) {
		var wg sync.WaitGroup
		for range 10 {
			wg.Go(func() {
				a, err := b.Effect(t.Context(), "a", "charge", []byte("7"), "k")
				assert.NoError(t, err)
				assert.Equal(t, "7", string(a.Value))
			})
		}
		wg.Wait()
		require.Equal(t, 3, slices.Max(f.peaks))
	})
}
