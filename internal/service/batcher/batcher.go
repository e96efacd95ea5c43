// Package batcher carries the turns of a type's entities to the code of its service.
//
// It never waits to fill a batch. An entity that finds a free call makes it on its own goroutine, alone. The others
// queue, and the next free call takes as many as fit (queue.go). If a call fails, each entity in it decides for itself
// whether to try again, and in how small a call (retry.go). Whether the turns or the service are to blame is told by a
// request for the description (health.go).
//
// Goroutines: one for each call that serves the queue, one for each attempt at an effect, and one for each target that
// asks for its description.
package batcher

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/datamodel/contract"
)

// Config configures a Batcher. A zero field has its default.
type Config struct {
	Type    string
	Timeout time.Duration // of a call; default 5s
	Calls   int           // concurrent calls with turns; default 4
	Effects int           // concurrent effects; default 64
	Logger  *slog.Logger

	EffectTimeout time.Duration // of an attempt, from when it is sent; default 1m
}

// Target is the code of a service. The Batcher does not close it.
type Target struct {
	Turns   contract.Code
	Effects contract.Code // nil: effects fail
	// Module code gets one entity a call, is never down, and is described only once.
	Module bool
	// Release is that of a module. Other code names its own in each answer.
	Release string
	// Description is used until the code gives another. If it is nil, turns wait for the first.
	Description *contract.Description
}

// Call has the final results of one call, including a turn that has failed in isolation. An entity may have more turns
// than its result.
type Call struct {
	Target   *Target
	Entities []*contract.Entity
	Results  []*contract.Result
}

// Batcher implements contract.Service.
type Batcher struct {
	// Unreadable is the number of states in the cluster that are too new for the code. Package deploy counts them.
	Unreadable atomic.Int64

	cfg      Config
	ctx      context.Context // ends with Close
	cancel   context.CancelFunc
	wg       sync.WaitGroup
	effects  *slots
	observer atomic.Pointer[func(Call)]
	warnings logging.Limiter
	counters counters

	listeners sync.Map // see OnChange

	mu        sync.Mutex // serialises Activate and Close
	active    atomic.Pointer[release]
	activated chan struct{} // closed by the first Activate
}

var _ contract.Service = (*Batcher)(nil)

var (
	errClosed   = errors.New("the node is stopping")
	errNoCode   = errors.New("this node has not loaded the code of the service yet")
	errReplaced = errors.New("the code of the service was replaced")
)

// New returns a Batcher without code. Until Activate is called, requests wait for up to Config.Timeout.
func New(cfg Config) *Batcher {
	cfg.Timeout = cmp.Or(cfg.Timeout, 5*time.Second)
	cfg.EffectTimeout = cmp.Or(cfg.EffectTimeout, time.Minute)
	cfg.Calls, cfg.Effects = cmp.Or(cfg.Calls, 4), cmp.Or(cfg.Effects, 64)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)).With("type", cfg.Type)
	b := &Batcher{
		cfg:       cfg,
		effects:   newSlots(cfg.Effects),
		warnings:  logging.Limiter{Every: time.Minute},
		activated: make(chan struct{}),
	}
	b.ctx, b.cancel = context.WithCancel(context.Background())
	return b
}

// Activate sends all further calls to t, including the turns that are queued. The channel is closed when the calls and
// effects under way on the previous target have ended, so that its code may be closed.
func (b *Batcher) Activate(t Target) (drained <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ctx.Err() == nil {
		rel := newRelease(b, t)
		old := b.active.Swap(rel)
		b.wg.Go(rel.monitor)
		if old != nil {
			b.codeChanged()
			return old.retire()
		}
		close(b.activated)
	}
	none := make(chan struct{})
	close(none)
	return none
}

// Observe sets the function that sees each Call before the entities do. It is called concurrently, must not block, and
// must not change what it is given.
func (b *Batcher) Observe(f func(Call)) { b.observer.Store(&f) }

// Close fails the queued turns, abandons the calls that serve the queue, and waits for the Batcher's goroutines.
func (b *Batcher) Close() {
	b.mu.Lock()
	b.cancel()
	if rel := b.active.Load(); rel != nil {
		rel.retire()
	}
	b.mu.Unlock()
	b.wg.Wait()
}

// current returns the active release.
func (b *Batcher) current(ctx context.Context) (*release, error) {
	if b.ctx.Err() != nil {
		return nil, errClosed
	}
	if rel := b.active.Load(); rel != nil {
		return rel, ctx.Err()
	}
	select {
	case <-b.activated:
		return b.active.Load(), nil
	case <-time.After(b.cfg.Timeout):
		return nil, errNoCode
	case <-b.ctx.Done():
		return nil, errClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Turns implements contract.Service. If ctx ends first, a call may still read the turns and the state of e.
func (b *Batcher) Turns(ctx context.Context, e *contract.Entity) (*contract.Result, error) {
	for {
		rel, err := b.current(ctx)
		if err == nil {
			var result *contract.Result
			if result, err = rel.turns(ctx, e); err == nil {
				return result, nil
			}
		}
		if !errors.Is(err, errReplaced) {
			b.counters.unavailable()
			if rel != nil {
				rel.commands.unavailable(&e.Turns[0], err)
			}
			return nil, err
		}
	}
}

// Describe implements contract.Service.
func (b *Batcher) Describe(ctx context.Context) (*contract.Description, error) {
	for {
		rel, err := b.current(ctx)
		if err != nil {
			return nil, err
		}
		if d, err := rel.description(ctx); !errors.Is(err, errReplaced) {
			return d, err
		}
	}
}

// Status is the state of the active code, as this node sees it.
type Status struct {
	Description *contract.Description // nil: not known yet
	Err         error                 // why turns fail at once; nil if they do not
	Since       time.Time             // the beginning of that outage
	Calls       int                   // calls with turns that are under way
	Waiting     int                   // entities in the queue
}

// Status returns the present state.
func (b *Batcher) Status() Status {
	rel := b.active.Load()
	if rel == nil {
		return Status{Err: errNoCode}
	}
	rel.mu.Lock()
	defer rel.mu.Unlock()
	s := Status{Description: rel.desc.Load(), Calls: rel.calls, Waiting: rel.queue.len()}
	if rel.down != nil {
		s.Err, s.Since = rel.down, rel.outage
	}
	return s
}

// Refresh updates Status with a new description from the active URL, unless ctx ends first.
func (b *Batcher) Refresh(ctx context.Context) {
	if rel := b.active.Load(); rel != nil && !rel.target.Module {
		_ = rel.awaitDescription(ctx) // Status has the outcome
	}
}

// warn logs a message at most once a minute.
func (b *Batcher) warn(message string, args ...any) bool {
	ok, hidden := b.warnings.Pass(message)
	if ok && hidden > 0 {
		args = append(args, "suppressed", hidden)
	}
	if ok {
		b.cfg.Logger.Warn(message, args...)
	}
	return ok
}
