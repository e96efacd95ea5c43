package swap

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// files proposes what changes in this node's files while it runs: the modules that its types' strategies name, and
// their entries in node.toml. What has changed while it was stopped is proposed too.
//
// Start fills it. Afterwards the goroutine of WatchFiles owns it.
type files struct {
	s         *Service
	types     []*filed  // in the order of the configuration
	drift     time.Time // when the start's look for drift is next due; zero: it has been told
	waits     bool      // for activation, to propose a built-in strategy
	upgrading bool      // see finishUpgrade
}

// filed is one type's strategy as this node's files have it.
type filed struct {
	entry config.Type
	spec  protocol.StrategySpec // what was last seen, and has been told to the leader

	values   datadir.Values        // of spec; see previous.go
	seq      string                // of the active strategy at the last attempt
	proposed protocol.StrategySpec // what that attempt has made of the active strategy

	atStart         bool // the pending change was found at the start, and waits for the node's registration
	replacesBuiltin bool // the pending change brings this release's build of the active module

	first    first // see first.go
	outdated bool  // the active strategy is an earlier release's built-in one, and no change of the file replaces it

	rejection protocol.Rejection // of the last change; the leader has been told

	stamp   stamps // of the file and its signature when they were read
	fresh   stamps // of files that are to be read once they rest
	freshAt time.Time
	gone    time.Time // since when there is no file; zero: there is one
	said    bool      // that it is gone

	changed bool   // the entry has: look again, whatever the stamp says
	again   bool   // somebody asked for what was refused to be tried once more
	refused bool   // what was last seen
	pending bool   // it is to be proposed
	dropped bool   // it was, when its file could no longer be read: what is read next is proposed
	wasm    []byte // while it is pending: the module of a file
	signed  []trust.Signature
	due     time.Time     // not before
	wait    time.Duration // between attempts; 0: there was none yet
	warned  bool          // the delay of this change has been logged as a warning
	tries   int           // of this change that have timed out
}

func (f *filed) typ() sharding.TypeName { return sharding.TypeName(f.entry.Name) }

const (
	// pollInterval is how often a module's file is checked for a change.
	pollInterval = time.Second
	// rest is how long a file must not have changed before it is read: a program that writes it in place takes a while.
	rest = 250 * time.Millisecond
	// goneAfter is how long a file may be away before that is told: editors and deployments take it away for a moment.
	goneAfter = 5 * time.Second
)

// WatchFiles polls this node's files, and proposes what changes in them, until ctx ends.
func (s *Service) WatchFiles(ctx context.Context) {
	w := &s.files
	w.drift = time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case cfg := <-s.cfg.Reloads:
			w.reload(cfg)
		case <-timer.C:
		}
		if next := w.look(ctx); next.IsZero() {
			timer.Stop()
		} else {
			timer.Reset(time.Until(next))
		}
	}
}

// look sees to everything that is due, and says when it next has to; zero: at the next reload.
func (w *files) look(ctx context.Context) (next time.Time) {
	soonest := func(t time.Time) {
		if !t.IsZero() && (next.IsZero() || t.Before(next)) {
			next = t
		}
	}
	if w.s.cluster.Stopping() {
		return next
	}
	for _, f := range w.types {
		soonest(w.see(f))
		if _, isFile := f.entry.StrategyPath(); isFile {
			soonest(time.Now().Add(pollInterval))
		}
		if f.first.offer != session.Offered && !time.Now().Before(f.first.due) {
			wait := w.decideOffer(ctx, f)
			f.first.due = time.Now().Add(wait)
			soonest(f.first.due)
		}
		if f.first.offer != session.Offered {
			soonest(f.first.due)
			continue
		}
		if f.pending && f.atStart && !w.s.cluster.Registered() {
			f.due = time.Now().Add(firstPoll)
		}
		if f.pending && !time.Now().Before(f.due) {
			w.propose(ctx, f)
		}
		if f.outdated && !f.pending && !time.Now().Before(f.due) {
			w.upgradeBuiltin(ctx, f)
		}
	}
	if !w.drift.IsZero() && !time.Now().Before(w.drift) {
		w.tellDrift(ctx)
	}
	w.finishUpgrade(ctx)
	soonest(w.drift)
	for _, f := range w.types { // tellDrift may have found something to propose
		if f.pending || f.outdated {
			soonest(f.due)
		}
	}
	return next
}

// see looks at a type's file and entry, and notes a change that is to be proposed. It gives the time at which the
// file is to be looked at again; zero: at the next poll.
func (w *files) see(f *filed) (again time.Time) {
	path, isFile := f.entry.StrategyPath()
	if !isFile {
		if f.changed {
			w.take(f, stamps{}, nil, nil)
		}
		return time.Time{}
	}
	at, err := stampsOf(path)
	if errors.Is(err, fs.ErrNotExist) {
		return w.missing(f, path)
	}
	f.gone, f.said = time.Time{}, false
	if err != nil {
		w.unreadable(f, at, err)
		return time.Time{}
	}
	if at.same(f.stamp) && !f.changed {
		return time.Time{}
	}
	if !at.same(f.fresh) {
		f.fresh, f.freshAt = at, time.Now()
	}
	if rested := f.freshAt.Add(rest); time.Now().Before(rested) {
		return rested
	}

	wasm, err := readModule(path)
	var signed []trust.Signature
	if err == nil {
		signed, err = w.s.besideModule(f.typ(), path)
	}
	if err != nil {
		w.unreadable(f, at, err)
		return time.Time{}
	}
	if after, err := stampsOf(path); err != nil || !after.same(at) { // written while it was read
		return time.Now().Add(rest)
	}
	w.take(f, at, wasm, signed)
	return time.Time{}
}

// take compares what the files say now with what was last seen, and notes a difference. wasm is nil where the
// strategy is named, and is no file.
func (w *files) take(f *filed, at stamps, wasm []byte, signed []trust.Signature) {
	spec, err := specOf(f.entry)
	switch {
	case err != nil:
	case wasm != nil:
		spec.Digest = digest.Of(wasm)
	default:
		spec.Digest, err = w.s.digestOf(spec.Source, f.entry.Digest)
	}
	retry := f.again || f.dropped
	f.stamp, f.changed, f.again = at, false, false
	if err != nil {
		f.dropped = f.dropped || f.pending
		w.refuse(f, err, true)
		return
	}
	f.dropped = false
	known := w.s.modules.Signatures(spec.Digest)
	isNew := func(one trust.Signature) bool { return !slices.Contains(known, one) }
	values := valuesOf(f.entry, spec)
	if maps.Equal(values, f.values) && !retry && !slices.ContainsFunc(signed, isNew) {
		if f.rejection.Unread {
			f.rejection = protocol.Rejection{}
			w.announce(f)
		}
		return // the file was touched, or written anew as it was
	}
	if f.first.offer != session.Offered {
		f.first.edited, f.first.due = true, time.Time{}
		return
	}
	f.spec, f.values, f.wasm, f.signed = spec, values, wasm, signed
	f.replacesBuiltin = false
	w.s.named.Store(f.typ(), digest.Digest(spec.Digest))
	f.pending, f.due, f.wait, f.refused, f.warned, f.tries = true, time.Now(), 0, false, false, 0
	f.rejection = protocol.Rejection{}
	w.announce(f)
}

// announce tells the leader what this node's files say of a type.
func (w *files) announce(f *filed) {
	w.s.cluster.Filed(session.StrategyFiled{
		Type: f.typ(), Strategy: f.spec, Findings: PolicyOf(f.entry), Rejection: f.rejection,
		TypeOffer: f.typeOffer(),
	})
}

// unreadable refuses a file that can't be read, once.
func (w *files) unreadable(f *filed, at stamps, err error) {
	if !f.refused || !at.same(f.stamp) || f.again {
		f.dropped = f.dropped || f.pending
		w.refuse(f, fmt.Errorf("it cannot be read: %w", err), true)
	}
	f.stamp, f.changed, f.again = at, false, false
}

// missing notes that there is no file, and says so once it has been away for longer than a moment.
func (w *files) missing(f *filed, path string) (again time.Time) {
	now := time.Now()
	if f.gone.IsZero() {
		f.gone = now
	}
	if until := f.gone.Add(goneAfter); now.Before(until) {
		return until
	}
	if !f.said {
		f.said = true
		w.s.log.Warn("the strategy file is missing; the active strategy is unchanged until a different "+
			"file appears", "type", f.entry.Name, "file", path,
			"hint", "restore the file, or change strategy in node.toml: this node cannot restart without it")
	}
	return time.Time{}
}
