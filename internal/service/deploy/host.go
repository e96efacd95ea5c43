package deploy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/service/batcher"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

const (
	readInterval    = time.Second
	refusedInterval = 5 * time.Second       // after a refusal, since admitting a module is costly
	startInterval   = 20 * time.Millisecond // until the node has registered
)

var errStarting = errors.New("this node has not loaded the service's code yet")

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

	blocked atomic.Pointer[error] // why calls fail; nil: they do not
	syncing sync.Mutex            // held by sync, so that records are applied in order

	mu          sync.Mutex
	codes       map[location]*loaded
	record      protocol.ServiceRecord
	active      *loaded
	running     protocol.ServiceCode // of active
	probation   bool
	tally       tally
	shadow      *shadow
	stopShadow  context.CancelFunc
	shadowError string
}

var _ contract.Service = (*Host)(nil)

// AddHost adds a type before the node serves. The error says what is wrong with the code in node.toml.
func (m *Manager) AddHost(ctx context.Context, cfg HostConfig) (*Host, error) {
	h := &Host{
		m: m, name: sharding.TypeName(cfg.Type.Name), file: cfg.Type, batcher: cfg.Batcher,
		openModule: cfg.OpenModule, log: m.Logger.With("type", cfg.Type.Name),
		codes: map[location]*loaded{},
	}
	h.blocked.Store(&errStarting)
	m.hosts[h.name] = h
	if err := h.loadFile(ctx); err != nil {
		return nil, err
	}
	h.batcher.Observe(h.observe)
	return h, nil
}

// Turns implements contract.Service.
func (h *Host) Turns(ctx context.Context, e *contract.Entity) (*contract.Result, error) {
	if err := h.refusal(); err != nil {
		return nil, err
	}
	return h.batcher.Turns(ctx, e)
}

// Effect implements contract.Service.
func (h *Host) Effect(
	ctx context.Context, id, name string, message json.RawMessage, key string,
) (contract.Answer, error) {
	if err := h.refusal(); err != nil {
		return contract.Answer{}, err
	}
	return h.batcher.Effect(ctx, id, name, message, key)
}

// Describe implements contract.Service.
func (h *Host) Describe(ctx context.Context) (*contract.Description, error) {
	if err := h.refusal(); err != nil {
		return nil, err
	}
	return h.batcher.Describe(ctx)
}

// refusal is Err, except that calls may wait in the batcher for the first code: it comes just after the first shards.
func (h *Host) refusal() error {
	if err := h.blocked.Load(); err != nil && err != &errStarting {
		return *err
	}
	return nil
}

// Err says why the host runs no code, or is nil.
func (h *Host) Err() error {
	if err := h.blocked.Load(); err != nil {
		return *err
	}
	return nil
}

// Starting reports whether the host has yet to finish its first attempt to load the cluster's code.
func (h *Host) Starting() bool { return h.blocked.Load() == &errStarting }

// run waits for the registration first: the leader has committed that, so its record is not older than this process.
func (h *Host) run(ctx context.Context) {
	for !h.m.Cluster.Registered() {
		if !sleep(ctx, startInterval) {
			return
		}
	}
	for {
		interval := readInterval
		if err := h.sync(ctx); err != nil && ctx.Err() == nil {
			if p, ok := errors.AsType[*problem.Error](err); ok && p.Kind == problem.RefusedCode {
				interval = refusedInterval
			}
			h.log.Debug("cannot apply the record of a service", "error", err)
			h.blocked.CompareAndSwap(&errStarting, new(errors.New("cannot read which code to run: "+detailOf(err))))
		}
		h.evict()
		if !sleep(ctx, interval) {
			return
		}
	}
}

// sync reads the record and applies it.
func (h *Host) sync(ctx context.Context) error {
	h.mu.Lock()
	q := readRequest{Type: h.name, Node: h.m.Self.Node, Seq: h.record.Seq, Tally: h.tally}
	q.Tally.Entities = slices.Clone(q.Tally.Entities)
	h.mu.Unlock()
	reply, err := h.m.read(ctx, q)
	if err != nil {
		return err
	}

	h.syncing.Lock()
	defer h.syncing.Unlock()
	r := reply.Record
	if r.Seq < h.record.Seq { // overtaken, or from a deposed leader
		return nil
	}
	active, err := h.load(ctx, r.Active, sharding.Member{})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	h.activate(reply, active, err)
	if err != nil || r.Shadow == nil {
		return err
	}
	return h.startShadow(ctx, *r.Shadow)
}

// activate applies a record, with its active code or the failure to load that.
func (h *Host) activate(reply readReply, l *loaded, failure error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if reply.Record.Seq != h.record.Seq {
		h.tally, h.shadowError = tally{}, ""
		if h.shadow != nil {
			h.stopShadow()
			h.shadow = nil
		}
	}
	h.record, h.probation = reply.Record, reply.Probation
	code := h.resolve(h.record.Active)
	var blocked *error
	switch {
	case failure != nil:
		blocked = new(fmt.Errorf("cannot run %s: %s", locationOf(code), detailOf(failure)))
		if was := h.Err(); was == nil || was.Error() != (*blocked).Error() {
			h.log.Error("this node cannot run the cluster's code of a service, so its entities here are unavailable",
				"code", locationOf(code).String(), "error", detailOf(failure), "hint", hintOf(failure))
		}
	case l != h.active:
		target := batcher.Target{Turns: l.code, Effects: l.code, Description: l.desc}
		if locationOf(code).isModule() {
			target.Module, target.Effects = true, h.effects
		}
		h.batcher.Activate(target)
		h.logActivation(code)
	}
	h.active, h.running = l, code
	h.blocked.Store(blocked)
}

func (h *Host) logActivation(code protocol.ServiceCode) {
	at, filed := locationOf(code), locationOf(h.fileCode)
	switch {
	case h.active == nil && at != filed:
		h.log.Warn("node.toml names other code than the cluster runs; the cluster's is used", "code", at.String(),
			"file", filed.String(), "hint", "update the file, or run drover service swap "+h.file.Name+" --from-config")
	case h.active != nil:
		h.log.Info("the code of a service has changed", "code", at.String(), "cause", h.record.Cause)
	}
}

func (h *Host) startShadow(ctx context.Context, code protocol.ServiceCode) error {
	if h.shadow != nil { // only sync writes it
		return nil
	}
	l, err := h.load(ctx, code, sharding.Member{})
	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil {
		h.shadowError = "cannot run the shadow: " + detailOf(err)
		return err
	}
	s := newShadow(h.file.Name, l.code, l.desc != nil, code.Version, h.file.Service.Timeout)
	life, stop := context.WithCancel(h.m.life)
	h.shadow, h.stopShadow, h.shadowError = s, stop, ""
	h.m.spawn(func() { s.run(life) })
	return nil
}

// observe gets each call that the batcher has had an answer to.
func (h *Host) observe(c batcher.Call) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.active == nil || c.Target.Turns != h.active.code { // it began before a swap
		return
	}
	if h.probation {
		for i, r := range c.Results {
			if r != nil {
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
				fmt.Errorf("%s gave no description: %w", h.resolve(c).URL, err))
		}
	}
	// The version of the active code decides what is allowed. A swap must also work while that code is down.
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	reply := prepared{Node: h.m.Self.Node, Target: withDescription(c, d), Running: h.fileCode}
	current, err := h.Describe(ctx)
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

func (h *Host) status() hostStatus {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := hostStatus{Seq: h.record.Seq, File: h.fileCode, Error: h.shadowError}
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
