package deploy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/iolock"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/redact"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/service/batcher"
	"github.com/droverhq/drover/sharding"
)

var (
	errStarting    = errors.New("this node has not loaded the service's code yet")
	errLoading     = errors.New("the service's code has changed, and this node is loading it")
	errUnconfirmed = errors.New("this node cannot confirm which code to run, as it has not reached the leader")
)

// HostConfig describes a service type that this node hosts.
type HostConfig struct {
	Type    config.Type
	Batcher *batcher.Batcher // not activated yet
	// OpenModule admits and compiles a module under the type's limits.
	OpenModule func(ctx context.Context, wasm []byte) (Code, error)
}

// Host runs the code that the cluster has chosen for a type, and no other: while that code is unknown or cannot be
// loaded, the service is unavailable on this node.
type Host struct {
	m          *Manager
	name       sharding.TypeName
	file       config.Type
	fileCode   protocol.ServiceCode
	batcher    *batcher.Batcher
	openModule func(ctx context.Context, wasm []byte) (Code, error)
	secrets    func() [][]byte
	effects    Code // the file's url, for the effects of modules; may be nil
	log        *slog.Logger

	blocked    atomic.Pointer[error]         // why calls wait or fail; nil: they do not
	validUntil atomic.Pointer[time.Time]     // of the record; set before blocked is first nil
	changed    atomic.Pointer[chan struct{}] // closed and replaced after a change to either
	loading    iolock.Mutex                  // held by catchUp, so that it compiles nothing twice

	peers   peerCache
	unready atomic.Pointer[string] // see Unready

	metNewer atomic.Bool // a turn has had a state that is too new, since the last count

	mu            sync.Mutex
	codes         map[location]*loaded
	record        protocol.ServiceRecord
	running       protocol.ServiceCode // the record's active code, resolved
	active        *loaded              // of running; nil until that is loaded
	hasRun        bool                 // some code has been active
	probation     bool
	tally         tally
	samples       []batcher.Stats // totals of the last minute, oldest first; none is older than the active code
	history       history
	recorded      batcher.Stats // the totals up to which history has counted
	shadow        *shadow
	stopShadow    context.CancelFunc
	shadowError   string
	rollbackError string   // see readReply
	answeredBy    string   // the release that has run the latest turn
	warnings      []string // of the latest check of the active code
}

var _ contract.Service = (*Host)(nil)

// AddHost adds a type before the node serves. The error says what is wrong with the code in node.toml.
func (m *Manager) AddHost(ctx context.Context, cfg HostConfig) (*Host, error) {
	h := &Host{
		m: m, name: sharding.TypeName(cfg.Type.Name), file: cfg.Type, batcher: cfg.Batcher,
		openModule: cfg.OpenModule, log: m.Logger.With("type", cfg.Type.Name),
		codes: map[location]*loaded{}, history: history{},
	}
	h.blocked.Store(&errStarting)
	h.unready.Store(new(h.unanswered()))
	h.changed.Store(new(make(chan struct{})))
	m.hosts[h.name] = h
	if err := h.loadFile(ctx); err != nil {
		return nil, err
	}
	h.batcher.Observe(h.observe)
	return h, nil
}

// Turns implements contract.Service.
func (h *Host) Turns(ctx context.Context, e *contract.Entity) (*contract.Result, error) {
	if contract.IsToShadow(ctx) {
		b, err := h.shadowBatcher()
		if err != nil {
			return nil, err
		}
		return b.Turns(ctx, e)
	}
	if err := h.admit(ctx); err != nil {
		return nil, err
	}
	result, err := h.relay(ctx, e)
	if result != nil || err != nil {
		return result, err
	}
	result, err = h.batcher.Turns(ctx, e)
	if err != nil && e.Version > h.batcher.Version() && h.batcher.Version() > 0 {
		h.metNewer.Store(true)
	}
	return result, err
}

// Effect implements contract.Service.
func (h *Host) Effect(
	ctx context.Context, id, name string, message json.RawMessage, key string,
) (contract.Answer, error) {
	if err := h.admit(ctx); err != nil {
		return contract.Answer{}, contract.NotRun(err)
	}
	attempt := contract.AttemptOf(ctx)
	attempt.ShardKey = sharding.ShardKey(id, h.file.KeySeparator)
	return h.batcher.Effect(contract.WithAttempt(ctx, attempt), id, name, message, key)
}

// Describe implements contract.Service.
func (h *Host) Describe(ctx context.Context) (*contract.Description, error) {
	if contract.IsToShadow(ctx) {
		b, err := h.shadowBatcher()
		if err != nil {
			return nil, err
		}
		return b.Describe(ctx)
	}
	if err := h.admit(ctx); err != nil {
		return nil, err
	}
	return h.batcher.Describe(ctx)
}

// shadowBatcher returns what carries the turns of a dry run to the shadow. Unlike its comparisons, it skips none.
func (h *Host) shadowBatcher() (*batcher.Batcher, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.shadow
	switch {
	case h.record.Shadow == nil && !h.Starting():
		return nil, contract.ErrNoShadow
	case s == nil:
		return nil, errors.New(cmp.Or(h.shadowError, "this node is loading the shadow"))
	case s.dryRuns == nil:
		s.dryRuns = batcher.New(batcher.Config{Type: s.typeName, Timeout: s.timeout, Calls: h.file.Service.Calls})
		s.dryRuns.Activate(batcher.Target{Turns: s.code, Module: s.isModule})
		context.AfterFunc(s.life, s.dryRuns.Close)
	}
	return s.dryRuns, nil
}

// OnChange is batcher.Batcher.OnChange.
func (h *Host) OnChange(notify func()) (cancel func()) { return h.batcher.OnChange(notify) }

// admit holds a call while the code is being loaded or may have been replaced, for as long as a call may take.
func (h *Host) admit(ctx context.Context) error {
	var timeout <-chan time.Time
	for {
		changed := *h.changed.Load()
		var cause error
		switch blocked := h.blocked.Load(); {
		case blocked == &errStarting: // calls wait in the batcher for the first code
			return nil
		case blocked == &errLoading:
			cause = errLoading
		case blocked != nil:
			return *blocked
		case time.Until(*h.validUntil.Load()) < 0:
			cause = errUnconfirmed
		default:
			return nil
		}
		if timeout == nil {
			timeout = time.After(h.file.Service.Timeout)
		}
		select {
		case <-changed:
		case <-timeout:
			return cause
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", cause, ctx.Err())
		}
	}
}

// wake has the calls in admit look again.
func (h *Host) wake() { close(*h.changed.Swap(new(make(chan struct{})))) }

// Err says why the host runs no code, or is nil.
func (h *Host) Err() error {
	if err := h.blocked.Load(); err != nil {
		return *err
	}
	return nil
}

// Starting reports whether the host has yet to finish its first attempt to load the cluster's code.
func (h *Host) Starting() bool { return h.blocked.Load() == &errStarting }

// observe gets each call that the batcher has had an answer to.
func (h *Host) observe(c batcher.Call) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.active == nil || c.Target.Turns != h.active.code { // it began before a swap
		return
	}
	if r := c.Results[0]; r != nil {
		h.answeredBy = r.Release
	}
	if h.probation {
		for i, r := range c.Results {
			answer := c.Entities[i].Turns[0].Answer
			if r != nil && answer != contract.UpgradeAnswer && answer != contract.CheckAnswer { // no caller has failed
				h.tally.count(c.Entities[i].ID, r)
			}
		}
	}
	if h.shadow != nil {
		h.shadow.offer(c.Entities, c.Results, h.description().Reads)
	}
}

// description returns what the active code has last said of itself. Version is 0 if it has never answered.
func (h *Host) description() *contract.Description {
	if d := h.batcher.Status().Description; d != nil {
		return d
	}
	return &contract.Description{}
}

func withDescription(c protocol.ServiceCode, d *contract.Description) protocol.ServiceCode {
	c.Name, c.Release, c.Version = d.Name, d.Release, d.Version
	return c
}

// prepare loads the target of a change. A URL has to answer now, even if it is loaded already.
func (h *Host) prepare(ctx context.Context, c protocol.ServiceCode, from sharding.Member) (prepared, error) {
	l, err := h.load(ctx, c, from)
	if err != nil {
		return prepared{}, err
	}
	d := l.desc
	if d == nil {
		if d, err = h.describe(ctx, l.code); err != nil {
			return prepared{}, refused("nothing has changed; start the service, and test it with drover service check",
				fmt.Errorf("%s gave no description: %w", redact.URL(h.resolve(c).URL), err))
		}
	}
	// The version of the active code decides what is allowed. A swap must also work while that code is down.
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	reply := prepared{Node: h.m.Self.Node, Target: withDescription(c, d), Running: h.fileCode}
	reply.NoHistory = h.file.History == 0
	current, err := h.Describe(ctx)
	if err == nil {
		current = h.freshRelease(ctx, current)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.active != nil {
		reply.Running = h.running
	}
	if err == nil {
		reply.Running = withDescription(reply.Running, current)
	}
	return reply, nil
}

// freshRelease updates a description of the active URL, whose process may just have been replaced. A rollback will
// expect the release that is recorded now.
func (h *Host) freshRelease(ctx context.Context, last *contract.Description) *contract.Description {
	h.mu.Lock()
	active := h.active
	h.mu.Unlock()
	if active == nil || active.desc != nil {
		return last
	}
	if d, err := h.describe(ctx, active.code); err == nil && d.Version >= last.Version {
		return d
	}
	return last
}

func (h *Host) status() hostStatus {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := hostStatus{Seq: h.record.Seq, File: h.fileCode, Error: h.shadowError, RollbackError: h.rollbackError}
	s.Stats, s.Unreadable, s.Warnings = h.stats(), int(h.batcher.Unreadable.Load()), h.warnings
	if err := h.Err(); err != nil {
		s.Error = err.Error()
		return s
	}
	s.Running = new(withDescription(h.running, h.description()))
	if err := h.batcher.Status().Err; err != nil {
		s.Error = clip(err.Error())
	}
	if h.shadow != nil {
		s.Shadow, s.Differences = h.shadow.snapshot()
	}
	return s
}

func (h *Host) close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, l := range h.codes {
		h.release(l.code)
	}
	clear(h.codes)
	if h.effects != nil {
		h.release(h.effects)
	}
}

func hintOf(err error) string {
	if p, ok := errors.AsType[*problem.Error](err); ok {
		return p.Hint
	}
	return ""
}
