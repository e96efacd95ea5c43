package workertest_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/worker"
	"github.com/droverhq/drover/worker/workertest"
)

// kitCase is described in sdk/conformance/workers/README.md.
type kitCase struct {
	Name    string
	Options struct {
		Named, Prepare, Keep bool
		LingerMS             int `json:"linger_ms"`
	}
	Handler []string
	Steps   []step
}

type step struct {
	Do, Metric, Reason, Failure, Error string
	Shard, Data, Want                  any
	Value                              float64
	MS                                 int
	NameBytes                          int  `json:"name_bytes"`
	DataBytes                          int  `json:"data_bytes"`
	TimesOut                           bool `json:"times_out"`
}

// recorder turns the kit's failures into panics, which failureOf returns.
type recorder struct {
	testing.TB
	cleanup func()
}

type failure string

func (r *recorder) Fatalf(format string, args ...any) { panic(failure(fmt.Sprintf(format, args...))) }
func (r *recorder) Cleanup(f func())                  { r.cleanup = f }

func failureOf(f func()) (text string) {
	defer func() {
		if p := recover(); p != nil {
			text = string(p.(failure))
		}
	}()
	f()
	return ""
}

type player struct {
	t        *testing.T
	recorder *recorder
	kit      *workertest.Kit
	actions  []string
	gate     chan struct{}
	open     func()
	runs     []*workertest.Run

	mu  sync.Mutex
	log []any
}

func (p *player) note(line string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.log = append(p.log, line)
}

func (p *player) handle(ctx context.Context, shard *worker.Shard) error {
	for _, action := range p.actions {
		switch action {
		case "describe":
			p.note(shard.Name() + " " + string(shard.Data()))
		case "load":
			shard.SetLoad("cost", 7)
		case "take":
			if err := shard.Take(ctx); err != nil {
				return err
			}
		case "ready":
			shard.Ready()
		case "serve":
			<-ctx.Done()
		case "count":
			for ctx.Err() == nil {
				select {
				case <-time.After(time.Minute):
					p.note("round")
				case <-ctx.Done():
				}
			}
		case "save":
			p.note(map[bool]string{true: "saves while held", false: "saves while not held"}[shard.Held()])
		case "gate":
			<-p.gate
		case "fail":
			return errors.New("no disk")
		case "cancel":
			return ctx.Err()
		case "panic":
			panic("no disk")
		default:
			p.t.Errorf("unknown action %s", action)
		}
	}
	return nil
}

func (p *player) start(s step) *workertest.Run {
	name, isName := s.Shard.(string)
	name += strings.Repeat("n", max(s.NameBytes-len(name), 0))
	if s.DataBytes > 0 {
		s.Data = strings.Repeat("d", s.DataBytes-2)
	}
	switch {
	case isName && s.Do == "grant":
		return p.kit.GrantName(name, s.Data)
	case isName:
		return p.kit.PrepareName(name, s.Data)
	case s.Do == "grant":
		return p.kit.Grant(sharding.ShardID(s.Shard.(float64)))
	}
	return p.kit.Prepare(sharding.ShardID(s.Shard.(float64)))
}

func (p *player) play(s step) {
	var run *workertest.Run
	for _, r := range p.runs {
		if s.Shard == nil || r.Shard().Name() == fmt.Sprint(s.Shard) {
			run = r
		}
	}
	var result workertest.Result
	var got any
	switch s.Do {
	case "grant", "prepare":
		p.runs = append(p.runs, p.start(s))
	case "promote":
		run.Grant()
	case "wait_prepared":
		run.WaitPrepared()
	case "wait_ready":
		run.WaitReady()
	case "wait_load":
		run.WaitLoad(s.Metric, s.Value)
	case "advance":
		run.Advance(time.Duration(s.MS) * time.Millisecond)
	case "hand_off":
		result = run.HandOff()
	case "abort":
		result = run.Abort()
	case "wait":
		result = run.Wait()
	case "expire":
		p.kit.Expire()
	case "close":
		p.recorder.cleanup()
	case "open":
		p.open()
	case "held":
		got = run.Shard().Held()
	case "acquire":
		got = p.canAcquire(run.Shard())
	case "epochs":
		for k, r := range p.runs[1:] {
			require.Greater(p.t, r.Shard().Epoch(), p.runs[k].Shard().Epoch())
		}
		got = float64(len(p.runs))
	case "log":
		p.mu.Lock()
		got = slices.Clone(p.log)
		p.mu.Unlock()
	default:
		p.t.Fatalf("unknown step %s", s.Do)
	}
	require.Equal(p.t, s.Want, got, s)
	require.EqualValues(p.t, s.Reason, result.Reason, s)
	if s.Failure == "" {
		require.NoError(p.t, result.Err, s)
	} else {
		require.ErrorContains(p.t, result.Err, s.Failure, s)
	}
}

func (p *player) canAcquire(shard *worker.Shard) bool {
	key := shard.Name()
	for !shard.Contains(key) {
		key += "k"
	}
	_, release, err := p.kit.Worker.Acquire(key)
	if err == nil {
		release()
	}
	return err == nil
}

func (c kitCase) run(t *testing.T) {
	p := &player{t: t, recorder: &recorder{TB: t}, actions: c.Handler, gate: make(chan struct{}), log: []any{}}
	p.open = sync.OnceFunc(func() { close(p.gate) })
	config := worker.Config{
		Handle: p.handle, Prepare: c.Options.Prepare, Keep: c.Options.Keep, Logger: slog.New(slog.DiscardHandler),
		Linger: time.Duration(c.Options.LingerMS) * time.Millisecond,
	}
	if c.Options.Named {
		p.kit = workertest.NewNamed(p.recorder, config)
	} else {
		p.kit = workertest.New(p.recorder, 12, config)
	}
	defer p.recorder.cleanup()
	defer p.open()
	for _, s := range c.Steps {
		p.kit.Timeout = time.Minute
		if s.TimesOut {
			p.kit.Timeout = 20 * time.Millisecond
		}
		text := failureOf(func() { p.play(s) })
		require.Equal(t, s.Error == "", text == "", "%v: %s", s, text)
		require.Contains(t, text, s.Error, s)
	}
	p.kit.Timeout = time.Minute
}

func TestCases(t *testing.T) {
	text, err := os.ReadFile("../../sdk/conformance/workers/kit.json")
	require.NoError(t, err)
	var cases []kitCase
	require.NoError(t, json.Unmarshal(text, &cases))
	require.NotEmpty(t, cases)
	for _, c := range cases {
		t.Run(c.Name, func(t *testing.T) { synctest.Test(t, c.run) })
		if !slices.ContainsFunc(c.Steps, func(s step) bool { return s.Do == "advance" && s.Error == "" }) {
			t.Run(c.Name+" outside a bubble", c.run)
		}
	}
}

func TestMisuseFailsTheTest(t *testing.T) {
	config := worker.Config{Handle: func(ctx context.Context, _ *worker.Shard) error { <-ctx.Done(); return nil }}
	for want, misuse := range map[string]func(testing.TB){
		"needs a handler":    func(t testing.TB) { workertest.New(t, 1, worker.Config{}) },
		"have 0 shards":      func(t testing.TB) { workertest.New(t, 0, config) },
		"have 100001 shards": func(t testing.TB) { workertest.New(t, 100_001, config) },
		"is not JSON":        func(t testing.TB) { workertest.NewNamed(t, config).GrantName("a", func() {}) },
		"in synctest.Test":   func(t testing.TB) { workertest.New(t, 1, config).Grant(0).Advance(time.Hour) },
	} {
		r := &recorder{TB: t, cleanup: func() {}}
		require.Contains(t, failureOf(func() { misuse(r) }), want)
		r.cleanup()
	}
}

func TestAHandoffWaitsForRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &recorder{TB: t}
		config := worker.Config{Handle: func(ctx context.Context, _ *worker.Shard) error { <-ctx.Done(); return nil }}
		kit := workertest.New(r, 1, config)
		defer r.cleanup()
		kit.Timeout = time.Second
		run := kit.Grant(0)
		_, release, err := kit.Worker.Acquire("key")
		require.NoError(t, err)
		require.Contains(t, failureOf(func() { run.HandOff() }), "requests must release the shard")
		release()
		require.Equal(t, workertest.Result{Reason: workertest.HandedOff}, run.Wait())
	})
}
