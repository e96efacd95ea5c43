package deploy

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/protocol"
)

// Code that has renamed a field reads its default instead, without an error. So a host has the code read a sample of
// the stored states: before a change, and whenever the active code turns out to be another release. These calls bypass
// the batcher, and count in no statistics.

const (
	sampledStates = 100
	checkTimeout  = 10 * time.Second
	// A host checks the active code at most once in checkInterval. It repeats a check that has failed or found
	// something after recheckAfter, since the states may have been repaired.
	checkInterval = 10 * time.Second
	recheckAfter  = 5 * time.Minute
	shownFields   = 10
)

// States has stored states by the IDs of their entities.
type States = map[string]keeper.ServiceState

var errCannotCheck = errors.New("the service's library cannot check them: update it")

// findings is what a check has found. Names of stored fields may be data, so only an admin may see them.
type findings struct {
	Skipped    string   `cbor:"0,keyasint,omitempty"` // why nothing was checked
	States     int      `cbor:"1,keyasint,omitempty"`
	Unreadable int      `cbor:"2,keyasint,omitempty"` // of States
	Unknown    []string `cbor:"3,keyasint,omitempty"` // stored fields that the code does not know
	Mistyped   []string `cbor:"4,keyasint,omitempty"`
	// Dropped are those of Unknown, and Added those of the code's fields that most states lack, in which it differs
	// from the active code. If that cannot be asked, they are all of them.
	Dropped []string `cbor:"5,keyasint,omitempty"`
	Added   []string `cbor:"6,keyasint,omitempty"`
	// Converted is a collection whose entries the code converts, although it has the version of the active code.
	Converted string `cbor:"7,keyasint,omitempty"`
	// Unconverted is a collection that only the active code upgrades, although both have the same version.
	Unconverted string `cbor:"8,keyasint,omitempty"`
	// Reverted is a collection that both upgrade, and whose entries the active code converts further than the code.
	Reverted     string `cbor:"9,keyasint,omitempty"`
	EntriesError string `cbor:"10,keyasint,omitempty"` // why those three are unknown
	// ActiveReads is set if the code reads none of States, and the active code reads some.
	ActiveReads bool   `cbor:"11,keyasint,omitempty"`
	ActiveError string `cbor:"12,keyasint,omitempty"` // why the active code has not read them
	// Lacked are the collections that only the active code declares. Renamed is one of them that has entries, if the
	// code also declares a new one.
	Lacked  []string `cbor:"13,keyasint,omitempty"`
	Renamed string   `cbor:"14,keyasint,omitempty"`
	// Unlisted is set if the code declares collections, and the active code does not list its own.
	Unlisted bool `cbor:"15,keyasint,omitempty"`
}

// inDirection returns what the findings mean for new code, or with back for the previous code. Releases that store
// entries differently do not show which of them is newer.
func (f findings) inDirection(back bool) findings {
	if back {
		f.Converted, f.Unconverted = "", cmp.Or(f.Unconverted, f.Reverted)
	}
	return f
}

// warnings describes the findings. list presents the names of stored fields.
func (f findings) warnings(list func([]string) string) (all []string) {
	if f.Skipped != "" {
		all = append(all, "the stored states were not checked against the code: "+f.Skipped)
	}
	if f.Unreadable > 0 {
		all = append(all, fmt.Sprintf("the code cannot read %d of %d sampled states: drover entity upgrade --dry-run "+
			"or --shadow lists them", f.Unreadable, f.States))
	}
	if len(f.Unknown) > 0 {
		all = append(all, "stored states have fields that the code does not know: "+list(f.Unknown)+
			"; if one was renamed, raise the state version and add an upgrade that converts it")
	}
	if len(f.Lacked) > 0 {
		all = append(all, "the code lacks collections of the code before it, and does not read their entries: "+
			fieldList(f.Lacked))
	}
	if f.Unlisted {
		all = append(all, "cannot tell whether a collection was renamed: the code before it does not list its own")
	}
	if len(f.Mistyped) > 0 {
		all = append(all, "stored fields have another type than their defaults in the code: "+list(f.Mistyped))
	}
	if f.Converted != "" {
		all = append(all, fmt.Sprintf("the code converts the entries of %q without a higher state version: older code "+
			"would misread them after a rollback, so raise the version", f.Converted))
	}
	if f.Unconverted != "" {
		all = append(all, fmt.Sprintf("the code may misread the entries of %q, which the code before it upgrades",
			f.Unconverted))
	}
	if f.EntriesError != "" {
		all = append(all, "cannot tell whether both releases store the same form of entries: "+f.EntriesError)
	}
	return all
}

func fieldList(names []string) string {
	var shown []string
	for _, name := range names[:min(len(names), shownFields)] {
		shown = append(shown, fmt.Sprintf("%.60q", name))
	}
	if len(names) > shownFields {
		shown = append(shown, "…")
	}
	return strings.Join(shown, ", ")
}

// needsCheck reports whether a change checks its code. Nothing delays a forced or an automatic rollback, and version 1
// upgrades no entries.
func (c *Change) needsCheck(code protocol.ServiceCode) bool {
	return c.Op != Rollback || !c.Force && c.failure == "" && code.Version > 1
}

// checkFindings refuses code that would probably misread what is stored. Only upgrades of entries can stop a rollback.
// Code that raises the state version may drop fields on purpose.
func (c *Change) checkFindings(f findings, raisesVersion bool) error {
	switch {
	case c.Force || c.Op == Shadow:
		return nil
	case f.Unconverted != "":
		return conflict("deploy code that upgrades them; if this code reads all stored entries, add --force (?force=1)",
			"the active code of %s upgrades the entries of %q, and this code of the same state version does not, so "+
				"it may misread them", c.Type, f.Unconverted)
	case c.Op == Rollback:
	case f.Renamed != "":
		return conflict("keep its name, or declare both and move the entries; to abandon them, add --force (?force=1)",
			"a collection of %s seems to be renamed: entities have entries in %.64q, and the new code declares "+
				"another instead", c.Type, f.Renamed)
	case len(f.Dropped) > 0 && len(f.Added) > 0 && !raisesVersion:
		caveat := ""
		if f.ActiveError != "" {
			caveat = "; the active code may differ in the same way, but could not be compared (" + f.ActiveError + ")"
		}
		return conflict("raise the state version and add an upgrade; if no field was renamed, add --force (?force=1)",
			"a field of %s seems to be renamed: stored states have %s, which the new code does not know, and most "+
				"lack its %s%s", c.Type, fieldList(f.Dropped), fieldList(f.Added), caveat)
	case f.ActiveReads:
		return conflict("make it the shadow, and see the errors with drover entity upgrade --dry-run --shadow; or add "+
			"--force (?force=1)", "the new code of %s reads none of %d sampled states, although the active code does",
			c.Type, f.States)
	}
	return nil
}

// isPrevious reports whether code is known to be the previous release. A URL alone does not show that.
func isPrevious(r protocol.ServiceRecord, code protocol.ServiceCode) bool {
	p := r.Previous
	return p != nil && locationOf(*p) == locationOf(code) && p.Release == code.Release &&
		(p.Release != "" || locationOf(code).isModule())
}

// check has one host check code that all hosts have loaded. If that host fails, it tries the next.
func (m *Manager) check(ctx context.Context, q prepareRequest) findings {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	skipped := "no host is up"
	for _, host := range m.hostsOf(q.Type) {
		found, err := ask[findings](ctx, m.Cluster, host.Member, callCheck, q)
		if err == nil {
			return found
		}
		skipped = fmt.Sprintf("node %s: %s", host.Member.Node, clip(detailOf(err)))
	}
	return findings{Skipped: skipped}
}

func (m *Manager) serveCheck(ctx context.Context, q prepareRequest) (findings, error) {
	h, err := m.host(q.Type)
	if err != nil {
		return findings{}, err
	}
	target, err := h.load(ctx, q.Code, q.From)
	if err != nil {
		return findings{}, err
	}
	states, err := m.Cluster.SampleStates(ctx, q.Type, sampledStates)
	if err != nil {
		return findings{Skipped: clip(detailOf(err))}, nil
	} else if len(states) == 0 {
		return findings{}, nil
	}
	var found findings
	if !q.OnlyEntries {
		found, _, err = h.checkStates(ctx, target, states)
	}
	if err != nil {
		found.Skipped = clip(err.Error())
	}
	h.mu.Lock()
	active := h.active
	h.mu.Unlock()
	if active == nil {
		return found, nil
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout/2) // a swap must also work while the active code hangs
	defer cancel()
	readsNone := found.States > 0 && found.Unreadable == found.States
	if len(found.Dropped) > 0 || readsNone {
		before, keys, err := h.checkStates(ctx, active, states)
		if err != nil {
			found.ActiveError = clip(detailOf(err))
		}
		found.ActiveReads = readsNone && before.Unreadable < before.States
		found.Dropped, found.Added = without(found.Dropped, before.Dropped), without(found.Added, before.Added)
		found.Dropped = slices.DeleteFunc(found.Dropped, func(name string) bool { return keys[name] })
	}
	if active == target {
		return found, nil
	}
	if !q.OnlyEntries {
		h.compareCollections(ctx, active, target, states, &found)
	}
	err = h.compareEntries(ctx, active, target, states, &found)
	if err != nil {
		found.EntriesError = clip(detailOf(err))
	}
	return found, nil
}

func without(names, others []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(others, name) })
}

// checkStates has code read some states. It leaves those that are too new to checkReadable. It also returns the
// names that the code takes for keys of maps.
func (h *Host) checkStates(ctx context.Context, l *loaded, states States) (
	f findings, keys map[string]bool, err error,
) {
	d, err := h.describe(ctx, l.code)
	if err != nil {
		return f, nil, err
	} else if !d.Checks {
		return f, nil, errCannotCheck
	}
	unknown, mistyped, keys := map[string]bool{}, map[string]bool{}, map[string]bool{}
	lacking := map[string]States{} // by the name of a field
	for id, s := range states {
		if s.Version > d.Version {
			continue
		}
		outcome, err := h.runAside(ctx, l, contract.CheckOf(id, s.Version, s.JSON))
		if err != nil {
			return findings{}, nil, err
		}
		f.States++
		var fields contract.Fields
		if outcome.Failed != nil {
			f.Unreadable++
			continue
		} else if json.Unmarshal(outcome.Reply, &fields) != nil { // from an older replica
			return findings{}, nil, errCannotCheck
		}
		if fields.Unreadable != "" {
			f.Unreadable++
		}
		for _, name := range fields.Keys {
			keys[name] = true
		}
		for _, name := range fields.Unknown {
			unknown[name] = true
		}
		for _, name := range fields.Mistyped {
			mistyped[name] = true
		}
		for _, name := range fields.Missing {
			if lacking[name] == nil {
				lacking[name] = States{}
			}
			lacking[name][id] = s
		}
	}
	f.Unknown, f.Mistyped = slices.Sorted(maps.Keys(unknown)), slices.Sorted(maps.Keys(mistyped))
	f.Dropped = f.Unknown
	for _, name := range slices.Sorted(maps.Keys(lacking)) {
		// A state with an empty list neither has nor lacks the fields of its elements.
		having := countKey(states, d.Version, name) - countKey(lacking[name], d.Version, name)
		if len(lacking[name]) > having {
			f.Added = append(f.Added, name)
		}
	}
	return f, keys, nil
}

// countKey returns how many states of up to a version have a key, at any depth.
func countKey(states States, version int, name string) (n int) {
	key := append(contract.AppendString(nil, name), ':')
	for _, s := range states {
		if s.Version <= version && bytes.Contains(s.JSON, key) {
			n++
		}
	}
	return n
}

// runAside runs one turn, whose outcome is not stored.
func (h *Host) runAside(ctx context.Context, l *loaded, e *contract.Entity) (contract.Outcome, error) {
	entities := []*contract.Entity{e}
	body, err := l.code.Call(ctx, contract.AppendTurns(nil, string(h.name), entities))
	if fault, is := errors.AsType[*contract.Fault](err); is {
		return contract.Outcome{Failed: &fault.Text}, nil
	} else if err != nil {
		return contract.Outcome{}, err
	}
	results, invalid, err := contract.DecodeResults(body, entities)
	if err := cmp.Or(err, errors.Join(invalid...)); err != nil || len(results[0].Turns) == 0 {
		return contract.Outcome{}, err
	}
	return results[0].Turns[0], nil
}

// activeRelease identifies the active code, also if the process behind its URL is replaced.
type activeRelease struct {
	code                *loaded
	version             int
	described, answered string // names of the release: a hash of the code comes only with answers
}

// watchCode checks each release that becomes active, and keeps Host.warnings up to date.
func (h *Host) watchCode(ctx context.Context) {
	var checked activeRelease
	var notBefore, again time.Time
	for wait.For(ctx, readInterval) == nil {
		d := h.description()
		h.mu.Lock()
		now := activeRelease{h.active, d.Version, d.Release, h.answeredBy}
		h.mu.Unlock()
		due := now != checked || !again.IsZero() && time.Now().After(again)
		if now.code == nil || !due || time.Now().Before(notBefore) {
			continue
		}
		checked, again = now, time.Time{}
		if !d.Checks {
			h.setWarnings(now.code, nil)
			checked.code = nil // its library may be updated under the same name
			continue
		}
		warnings, err := h.checkActive(ctx, now.code)
		notBefore = time.Now().Add(checkInterval)
		if err != nil {
			h.log.Debug("cannot check the stored states of a service", "error", err)
			again = time.Now().Add(recheckAfter / 10)
			continue
		}
		h.setWarnings(now.code, warnings)
		if len(warnings) > 0 {
			again = time.Now().Add(recheckAfter)
		}
	}
}

// checkActive only counts fields: its warnings reach the read token, and logs, which no purge erases.
func (h *Host) checkActive(ctx context.Context, active *loaded) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	states, err := h.m.Cluster.SampleStates(ctx, h.name, sampledStates)
	if err != nil || len(states) == 0 {
		return nil, err
	}
	found, _, err := h.checkStates(ctx, active, states)
	h.mu.Lock()
	at := locationOf(h.record.Active)
	h.mu.Unlock()
	code := "--from-config"
	if at != (location{}) {
		code = at.String()
	}
	return found.warnings(func(names []string) string {
		return fmt.Sprintf("%d (drover service swap %s %s keeps the code, and names them)", len(names), h.name, code)
	}), err
}

// setWarnings records what a check of some code has found, and logs what is new.
func (h *Host) setWarnings(of *loaded, warnings []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if of != h.active {
		return
	}
	for _, w := range without(warnings, h.warnings) {
		h.log.Warn("the code of a service does not fit its stored states", "detail", w)
	}
	h.warnings = warnings
}
