package machine

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/droverhq/drover/durable/internal/history"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/jsonscan"
	"github.com/droverhq/drover/sharding"
)

// An upgrade stores what the present code makes of an entity when it reads it. Each step is a turn without a command,
// and one record. The first step has only the state, and learns which collections the code upgrades. Each further one
// has the next entries of one of those.
//
// The entity stores nothing about its progress. The cursor, COLLECTION/KEY, goes back to the operator, and a step that
// is repeated finds nothing left to do. Commands run between the steps, and see the same values before and after each.

// The limits of one step. They leave room for entries that grow, and fit into the fuel of a module.
const (
	upgradeEntries = 500
	upgradeBytes   = 128 << 10
)

const unfinishedMigration = "its migration keeps changing entries: if it comes to an end, repeat the upgrade until then"

var (
	errNoUpgradeTurn = errors.New("the service does not know the turn of an upgrade: update its library in every " +
		"replica, or see docs/services/protocol.md")
	errUpgradeHasWork = errors.New("its migration does more than change the state and entries, which an upgrade " +
		"must not: send the entity a command instead")
	errOlderReplica = errors.New("a replica of the service has older code: finish the deployment")
)

// upgraded is the result of one step.
type upgraded struct {
	collections []string // whose entries the code upgrades
	version     int      // of the state afterwards
	changed     bool
	entries     int  // that were changed
	progress    bool // the state has a new version or has shrunk, or entries were deleted
}

// upgrade carries out a keeper.Upgrade.
func (o operator) upgrade(in *sharding.Incoming, r keeper.DataRequest, out *rows.Output) (keeper.DataReply, error) {
	switch {
	case len(o.kind.Events) > 0:
		return history.Declined(keeper.Conflict, "the kind has events, which never change: it converts them "+
			"whenever it reads them, and needs no upgrade"), nil
	case r.Shadow && (o.remote == nil || !r.DryRun):
		return history.Declined(keeper.Conflict, "only a dry run of a service can use a shadow"), nil
	case !o.hasStateRow():
		return keeper.DataReply{Outcome: keeper.Unchanged}, nil
	}
	stored, err := o.storedVersion()
	if err != nil {
		return keeper.DataReply{}, &wire.UnavailableError{Cause: err}
	}
	if r.Shadow {
		active := o.remote
		o.remote = &remote{service: shadowOf{active.service}, id: active.id} // effects go on reading the other
		defer func() { o.remote = active }()
	}
	reply, err := o.upgradeFrom(in, r, stored, out)
	switch {
	case isUnavailable(err):
		return keeper.DataReply{}, err
	case errors.Is(err, contract.ErrNoShadow):
		return history.Declined(keeper.Conflict, "%s", contract.ErrNoShadow), nil
	case errors.Is(err, errNoUpgradeTurn):
		return history.Declined(keeper.Conflict, "%s", errNoUpgradeTurn), nil
	case err != nil:
		reply = rejected("%s", err)
		reply.Version = stored
	}
	reply.OldVersion = stored
	return reply, nil
}

// shadowOf sends the calls of an upgrade to the shadow of a service.
type shadowOf struct{ contract.Service }

func (s shadowOf) Turns(ctx context.Context, e *contract.Entity) (*contract.Result, error) {
	return s.Service.Turns(contract.ToShadow(ctx), e)
}

func (s shadowOf) Describe(ctx context.Context) (*contract.Description, error) {
	return s.Service.Describe(contract.ToShadow(ctx))
}

// storedVersion returns the version of the state in its row.
func (o operator) storedVersion() (int, error) {
	if o.remote != nil {
		return o.serviceState().Version, nil
	}
	row, err := o.stateRow()
	version, _, _ := rows.ParseVersioned(row)
	return version, err
}

// upgradeFrom takes the step at the request's cursor. If that fails, it takes a smaller one, down to the entry at
// fault.
func (o operator) upgradeFrom(in *sharding.Incoming, r keeper.DataRequest, stored int, out *rows.Output) (
	reply keeper.DataReply, err error,
) {
	if o.stateErr != nil {
		return reply, wire.TextOnly(unreadable(in.Context, o.stateErr))
	}
	step, more, err := o.stepAt(string(r.From))
	if err != nil {
		return reply, err
	}
	repeats := o.repeatsAt(string(r.From))
	u, err := o.runUpgrade(in, step, stored, r, out)
	for err != nil && len(step.Keys) > 1 && !isUnavailable(err) {
		keys := len(step.Keys) / 2
		_, slow := errors.AsType[contract.SlowError](err)
		if slow { // callers wait for each such timeout
			keys = max(keys/16, 1)
		}
		step.Keys, more = step.Keys[:keys], true
		u, err = o.runUpgrade(in, step, stored, r, out)
	}
	if err != nil && len(step.Keys) == 1 {
		err = fmt.Errorf("the entry %.80q of %s: %w", step.Keys[0], step.Collection, err)
	}
	if err != nil {
		return reply, err
	}
	reply = keeper.DataReply{Outcome: keeper.Unchanged, Version: u.version, Changed: u.entries}
	if u.changed {
		reply.Outcome = keeper.Upgraded
	}
	// A migration may move a part in each turn, so the state's step is repeated until it changes no entry.
	migrating := u.entries > 0 && step.Collection == "" && !r.DryRun
	switch {
	case migrating && repeats > 0 && (u.progress || len(r.From) == 0):
		reply.From = fmt.Append(nil, "/", repeats-1)
	case migrating:
		reply.Outcome, reply.Detail = keeper.Rejected, unfinishedMigration
	case more && slices.Contains(u.collections, step.Collection):
		reply.From = []byte(step.Collection + "/" + step.Keys[len(step.Keys)-1])
	default:
		reply.From = o.nextCollection(step.Collection, u.collections)
	}
	reply.More = reply.From != nil
	return reply, nil
}

// repeatsAt returns how often the state's step may still be repeated. The cursor of a repeat is /REPEATS. At first,
// that is enough to move one entry, or one byte of the state, in each.
func (o operator) repeatsAt(cursor string) int {
	if cursor != "" {
		repeats, _ := strconv.Atoi(strings.TrimPrefix(cursor, "/")) // 0 in the step of a collection
		return repeats
	}
	repeats := len(o.image.Stored) + 1
	if o.collections.catalog != nil {
		for _, c := range o.collections.catalog.Sizes {
			repeats += c.Count
		}
	}
	return repeats
}

func isUnavailable(err error) bool {
	_, is := errors.AsType[*wire.UnavailableError](err)
	return is
}

// stepAt returns the step at a cursor, and reports whether its collection may have further entries.
func (o operator) stepAt(cursor string) (step contract.UpgradeStep, more bool, err error) {
	name, after, _ := strings.Cut(cursor, "/")
	step = contract.UpgradeStep{Collection: name, Keys: []string{}, Defaults: true}
	need, err := program.Range{After: after, Limit: upgradeEntries}.Query(name)
	if err != nil || o.collections.catalog == nil {
		return step, false, err
	}
	items, more, err := o.entryStore().Read(need, upgradeBytes)
	if err != nil {
		return step, false, &wire.UnavailableError{Cause: err}
	}
	for _, item := range items {
		step.Keys = append(step.Keys, item.Key)
	}
	return step, more && len(items) > 0, nil
}

// nextCollection returns the cursor of the first collection after a name that is among some and has entries, or nil.
func (o operator) nextCollection(after string, among []string) []byte {
	if o.collections.catalog == nil {
		return nil
	}
	for _, c := range o.collections.catalog.Sizes {
		if c.Name > after && slices.Contains(among, c.Name) {
			return []byte(c.Name + "/")
		}
	}
	return nil
}

// runUpgrade runs the turn of a step. After an error or a dry run, the entity is as it was.
func (o operator) runUpgrade(in *sharding.Incoming, step contract.UpgradeStep, stored int, r keeper.DataRequest,
	out *rows.Output,
) (u upgraded, err error) {
	w := &program.Work{
		Kind: o.kind, Entity: in.Context, System: in.System, Source: o.entity, Now: time.Unix(0, o.meta.Now).UTC(),
		NextPosition: o.nextPosition(),
	}
	var c stateChange
	err = o.protect(func() (err error) {
		u, err = o.stageUpgrade(w, step, stored)
		if err == nil {
			c, err = o.changeOfUpgrade(w, out)
		}
		return err
	})
	u.changed = c.changed || len(c.entries) > 0
	u.progress = c.changed && (u.version > stored || len(c.image.Stored) < len(o.image.Stored))
	for _, entry := range c.entries {
		u.progress = u.progress || entry.Old != nil && entry.Value == nil
		_, selected := slices.BinarySearch(step.Keys, entry.Key)
		// A dry run repeats the migration in every step.
		if step.Collection == "" || selected && entry.Collection == step.Collection {
			u.entries++
		}
	}
	switch {
	case err != nil || r.DryRun && u.changed:
		o.rollBack(out)
	case u.changed:
		w.Release = keeper.UpgradeRelease(r.Run)
		o.writeState(w, c, out)
	}
	return u, err
}

// stageUpgrade has the code stage its changes.
func (o operator) stageUpgrade(w *program.Work, step contract.UpgradeStep, stored int) (u upgraded, err error) {
	message, err := json.Marshal(step)
	if err != nil {
		return u, err
	}
	var reply []byte
	if o.remote != nil {
		reply, err = o.client().stageUpgrade(w, message, stored)
		u.version = o.serviceState().Version
	} else {
		reply, err = w.Call(w.Entity, o.kind.UpgradeHandler(), o.state, wire.JSONPayload(message))
		u.version, w.Writes = o.kind.States.Version, w.UsedView().Commit()
	}
	if err := cmp.Or(err, w.Err); err != nil {
		return u, err
	}
	err = json.Unmarshal(reply[1:], &u.collections)
	switch {
	case err != nil || u.collections == nil:
		return u, errNoUpgradeTurn
	case w.HasChanges() || len(w.Tells) > 0:
		return u, errUpgradeHasWork
	}
	return u, nil
}

// stageUpgrade calls the service. What would fail this entity again, though others succeed, is no UnavailableError.
func (sc serviceClient) stageUpgrade(w *program.Work, message []byte, stored int) ([]byte, error) {
	turn, err := sc.turnOf(contract.UpgradeAnswer, wire.JSONPayload(message), call{cause: program.ByAnswer})
	if err != nil {
		return nil, err
	}
	result, err := sc.callService(w.Entity, []contract.Turn{turn})
	code, errDescribe := sc.remote.service.Describe(w.Entity)
	if u, failed := errors.AsType[*wire.UnavailableError](err); failed {
		_, slow := errors.AsType[contract.SlowError](u.Cause)
		if errors.Is(u.Cause, contract.ErrNoShadow) || errDescribe == nil && (slow || stored > code.Version) {
			return nil, u.Cause
		}
		return nil, err
	}
	d := &decisionsOf(result)[0]
	switch bad := d.outcome.Bad; {
	case bad != nil && strings.Contains(*bad, contract.UpgradeAnswer): // libraries quote a name that they do not know
		return nil, errNoUpgradeTurn
	case d.outcome.Reply != nil && errDescribe == nil && max(stored, d.state.Version) < code.Version:
		return nil, &wire.UnavailableError{Cause: errOlderReplica}
	case d.state.Version == stored && jsonscan.Hash(d.state.JSON) == jsonscan.Hash(sc.serviceState().JSON):
		d.state = keeper.ServiceState{}
	}
	w.SameState = true
	return sc.stageDecision(w, d, false)
}

// changeOfUpgrade encodes and checks what a step has staged. It leaves out the entries that differ only in spelling.
func (o operator) changeOfUpgrade(w *program.Work, out *rows.Output) (c stateChange, err error) {
	c.last = o.meta.LastEvent
	if !w.SameState {
		c, err = o.changeOf(w)
	}
	if err == nil {
		err = o.addEntries(w, &c)
	}
	if err != nil {
		return c, err
	}
	c.entries = slices.DeleteFunc(c.entries, func(e collection.Change) bool {
		return e.Old != nil && e.Value != nil && jsonscan.Hash(e.Old) == jsonscan.Hash(e.Value)
	})
	return c, o.checkRecordSize(w, c, out)
}
