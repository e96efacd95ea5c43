package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/service/batcher"
	"github.com/droverhq/drover/sharding"
)

// This file keeps a Host on the code that the record names. Reading the record and loading code are separate, because
// a load can take many seconds, and the record may change meanwhile.

const (
	readInterval    = time.Second
	refusedInterval = 5 * time.Second       // after a refusal, since admitting a module is costly
	startInterval   = 20 * time.Millisecond // until the node has registered
)

// run waits for the registration first: the leader has committed that, so its record is not older than this process.
func (h *Host) run(ctx context.Context) {
	for !h.m.Cluster.Registered() {
		if wait.For(ctx, startInterval) != nil {
			return
		}
	}
	read := make(chan struct{}, 1)
	var loader sync.WaitGroup
	defer loader.Wait()
	defer close(read)
	loader.Go(func() {
		for range read {
			err := h.catchUp(ctx)
			if p, ok := errors.AsType[*problem.Error](err); ok && p.Kind == problem.RefusedCode {
				_ = wait.For(ctx, refusedInterval)
			}
		}
	})
	for {
		if err := h.refresh(ctx); err == nil {
			select {
			case read <- struct{}{}:
			default:
			}
		} else if ctx.Err() == nil {
			h.log.Debug("cannot read the record of a service", "error", err)
			h.blocked.CompareAndSwap(&errStarting, new(errors.New("cannot read which code to run: "+detailOf(err))))
		}
		h.evict()
		if wait.For(ctx, readInterval) != nil {
			return
		}
	}
}

// sync reads the record and loads its code.
func (h *Host) sync(ctx context.Context) error {
	if err := h.refresh(ctx); err != nil {
		return err
	}
	return h.catchUp(ctx)
}

// refresh reads the record. It switches to code that is loaded, and stops calls to replaced code in any case.
func (h *Host) refresh(ctx context.Context) error {
	h.mu.Lock()
	q := readRequest{Type: h.name, Node: h.m.Self.Node, Seq: h.record.Seq, Tally: h.tally}
	q.Tally.Entities = slices.Clone(q.Tally.Entities)
	h.mu.Unlock()
	began := time.Now()
	reply, err := h.m.read(ctx, q)
	if err != nil {
		return err
	}
	// A node that is cut off has lost its lease by then, so holding calls costs no availability. When it gets shards
	// again, they wait for the next read.
	validUntil := began.Add(h.m.Cluster.LeaseTTL() + 2*readInterval)

	h.mu.Lock()
	defer h.mu.Unlock()
	if reply.Record.Seq < h.record.Seq { // overtaken, or from a deposed leader
		return nil
	}
	h.setRecord(reply)
	code := h.resolve(h.record.Active)
	if locationOf(code) != locationOf(h.running) {
		h.active = nil
		if !h.Starting() {
			h.blocked.Store(&errLoading)
		}
	}
	h.running = code
	h.validUntil.Store(&validUntil)
	if l := h.codes[locationOf(code)]; l != nil {
		h.activate(l)
	}
	h.wake()
	return nil
}

// setRecord is called with mu held.
func (h *Host) setRecord(reply readReply) {
	// Probation begins with a change of the code or not at all, whatever a leader's clock says later.
	h.probation = reply.Probation && (h.probation || reply.Record.Changed != h.record.Changed)
	if !h.probation {
		h.tally = tally{}
	}
	if reply.Record.Seq != h.record.Seq {
		h.tally, h.shadowError, h.rollbackError = tally{}, "", ""
		if h.shadow != nil {
			h.stopShadow()
			h.shadow = nil
		}
	}
	h.record, h.rollbackError = reply.Record, cmp.Or(reply.RollbackError, h.rollbackError)
}

// catchUp loads what the record names and the host does not run yet.
func (h *Host) catchUp(ctx context.Context) error {
	h.loading.Lock()
	defer h.loading.Unlock()
	if err := h.loadActive(ctx); err != nil {
		return err
	}
	return h.startShadow(ctx)
}

func (h *Host) loadActive(ctx context.Context) error {
	h.mu.Lock()
	code := h.running
	h.mu.Unlock()
	l, err := h.load(ctx, code, sharding.Member{})

	h.mu.Lock()
	defer h.mu.Unlock()
	defer h.wake()
	switch {
	case ctx.Err() != nil || locationOf(code) != locationOf(h.running):
		return ctx.Err()
	case err == nil:
		h.activate(l)
	case h.active == nil:
		blocked := fmt.Errorf("cannot run %s: %s", locationOf(code), detailOf(err))
		if was := h.blocked.Swap(&blocked); was == nil || (*was).Error() != blocked.Error() {
			h.log.Error("this node cannot run the cluster's code of a service, so its entities here are unavailable",
				"code", locationOf(code).String(), "error", detailOf(err), "hint", hintOf(err))
		}
	}
	return err
}

// activate sends calls to l, which is the loaded form of running; mu is held.
func (h *Host) activate(l *loaded) {
	if l != h.active {
		target := batcher.Target{Turns: l.code, Effects: l.code, Description: l.desc}
		if locationOf(h.running).isModule() {
			target.Module, target.Effects = true, h.effects
			target.Release = contract.ShortDigest(digest.Digest(h.running.Module).String())
		}
		h.batcher.Activate(target)
		h.samples, h.warnings = []batcher.Stats{h.batcher.Stats()}, nil
		h.logActivation(h.running)
	}
	h.active, h.hasRun = l, true
	h.blocked.Store(nil)
}

func (h *Host) logActivation(code protocol.ServiceCode) {
	at, filed := locationOf(code), locationOf(h.fileCode)
	switch {
	case h.hasRun:
		h.log.Info("the code of a service has changed", "code", at.String(), "cause", h.record.Cause)
	case at != filed:
		h.log.Warn("node.toml names other code than the cluster runs; the cluster's is used", "code", at.String(),
			"file", filed.String(), "hint", "update the file, or run drover service swap "+h.file.Name+" --from-config")
	}
}

func (h *Host) startShadow(ctx context.Context) error {
	h.mu.Lock()
	r, started := h.record, h.shadow != nil
	h.mu.Unlock()
	if r.Shadow == nil || started {
		return nil
	}
	l, err := h.load(ctx, *r.Shadow, sharding.Member{})

	h.mu.Lock()
	defer h.mu.Unlock()
	if h.record.Seq != r.Seq {
		return nil
	}
	if err != nil {
		h.shadowError = "cannot run the shadow: " + detailOf(err)
		return err
	}
	s := newShadow(h.file.Name, l.code, l.desc != nil, r.Shadow.Version, h.file.Service.Timeout, h.m.Now)
	life, stop := context.WithCancel(h.m.life)
	s.life = life
	h.shadow, h.stopShadow, h.shadowError = s, stop, ""
	h.m.spawn(func() { s.run(life) })
	return nil
}
