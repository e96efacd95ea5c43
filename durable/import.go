package durable

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/base/jsonscan"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
)

// An import may bring alarms and log entries. Entries keep their positions, because states and readers refer to them.
// What the entity already has is skipped, so a request can be repeated. Each request is applied whole or not at all.

// importConflict is why the entity's own log or alarms do not permit an import.
type importConflict struct{ error }

var errSweeping = fmt.Errorf("%w: the entity is still removing trimmed log entries", sharding.ErrUnavailable)

// importParts carries out a keeper.ImportParts.
func (o operator) importParts(ctx sharding.Context, r keeper.DataRequest, out *output) (keeper.DataReply, error) {
	var next *replacement
	reply := keeper.DataReply{Outcome: keeper.Unchanged}
	hasState := r.State != nil || r.Stored != nil
	if hasState || len(o.kind.events) > 0 {
		var err error
		next, reply, err = o.planPut(ctx, r)
		if err != nil || reply.Detail != "" {
			return reply, err
		}
	}
	w := &work{entity: ctx}
	err := o.planLog(w, r, hasState || r.Force || !o.hasStateRow() || o.hasStateOf(r))
	if err == nil {
		err = o.planAlarms(w, r.Alarms, next != nil || r.Force)
	}
	if _, conflict := errors.AsType[importConflict](err); conflict {
		return leftAlone(keeper.Conflict, "%s", err), nil
	} else if _, down := errors.AsType[*unavailable](err); down || errors.Is(err, errSweeping) {
		return keeper.DataReply{}, err
	} else if err != nil {
		return rejected("%s", err), nil
	}
	reply.LogEntries, reply.Alarms = len(w.appends), len(w.alarms)
	if r.DryRun {
		return reply, nil
	}
	if next != nil {
		o.store(*next, keeper.ByImport, out)
	}
	if before := r.LogStart - 1; len(w.appends) > 0 && before > o.meta.Event {
		o.meta.Event, o.meta.Stated, o.meta.Over, o.meta.Swept = before, before, before, before
	}
	o.log.append(w, &o.meta, out)
	for _, name := range slices.Sorted(maps.Keys(w.alarms)) {
		o.setAlarm(name, w.alarms[name], out)
	}
	return reply, nil
}

// hasStateOf reports whether the entity has the state that a request without one names.
func (o operator) hasStateOf(r keeper.DataRequest) bool {
	if r.ETag == "" && r.LogOf == "" {
		return false
	}
	row, err := o.stateRow()
	if err != nil || row == nil {
		return false
	} else if r.ETag == keeper.ETag(row) {
		return true
	}
	matches := func(foreign bool) bool { // an export of a backup converts a state without its Go type
		x := o.Export(keeper.Stored{State: row, Foreign: foreign})
		return x.State != nil && keeper.HashOfState(x.Version, x.State) == r.LogOf
	}
	return matches(false) || matches(true)
}

// planLog adds the entries that the log lacks to w. Unless mayAdd is set, that is a conflict.
func (o operator) planLog(w *work, r keeper.DataRequest, mayAdd bool) error {
	first, count, last := r.LogStart, uint64(len(r.Log)), o.meta.Event
	empty := o.meta.Over == last
	invalid := func(v []byte) bool { return !utf8.Valid(v) || !jsonscan.Valid(v) }
	switch {
	case count == 0:
		return nil
	case first == 0 || first > contract.MaxPosition-count+1 || slices.ContainsFunc(r.Log, invalid):
		return errors.New("a log entry has an invalid position or value")
	case first <= o.meta.Over:
		return importConflict{fmt.Errorf("the entity has trimmed or deleted its log up to position %d, and no "+
			"position is used twice: import the line without its log, or under another ID", o.meta.Over)}
	case !mayAdd && first+count-1 > last:
		return importConflict{errors.New("the entity has a state, and the line's log entries belong to a different " +
			"one, or do not say to which: if it is the same entity, pass --overwrite, which also replaces its state")}
	case first <= last+1:
	case r.LogTrimmed && empty && o.meta.Swept < o.meta.Over:
		return errSweeping
	case r.LogTrimmed && empty:
	case r.DryRun && !r.LogTrimmed: // it has not stored the earlier lines
	default:
		return importConflict{fmt.Errorf("the entity's log ends at position %d, and the line's begins at %d: import "+
			`the earlier entries first, or if they were trimmed, add "first":true to this one`, last, first)}
	}
	known := min(count, last+1-min(first, last+1))
	if err := o.logReader().compare(first, r.Log[:known]); err != nil {
		return err
	}
	for _, v := range r.Log[known:] {
		w.appends = append(w.appends, v)
	}
	return o.checkLog(w)
}

// compare checks that the log has some values from a position on.
func (l logReader) compare(position uint64, values [][]byte) error {
	for chunk := range slices.Chunk(values, max(4*batchBytes>>l.entryBits, 1)) {
		rows, err := l.rows(position, len(chunk), false)
		if err != nil {
			return &unavailable{err}
		}
		for i, r := range rows {
			entry, err := l.kind.entryIn(r)
			if err != nil {
				return err
			}
			if jsonscan.Hash(entry.Value) != jsonscan.Hash(chunk[i]) {
				return importConflict{fmt.Errorf("the entity's log has a different entry at position %d, and "+
					"entries never change: import the line without its log, or under another ID", entry.Position)}
			}
		}
		position += uint64(len(chunk))
	}
	return nil
}

// planAlarms adds the alarms that the entity lacks to w. Unless replace is set, the entity may have run since an
// earlier import of the same line, so no alarm is replaced, and none that is due is set again.
func (o operator) planAlarms(w *work, alarms []keeper.Alarm, replace bool) error {
	w.alarms = map[string]*alarm{}
	for _, given := range alarms {
		a, err := o.alarmOf(given)
		if err != nil {
			return fmt.Errorf("the alarm %.200q: %w", given.Name, err)
		}
		switch own := o.alarms[given.Name]; {
		case own != nil && own.When == a.When && fingerprint(own.Payload) == fingerprint(a.Payload):
		case own != nil && !replace:
			return importConflict{fmt.Errorf("the entity has a different alarm %q: --overwrite replaces it",
				given.Name)}
		case !replace && a.When <= o.meta.Now && o.meta.Next > 0:
			return importConflict{fmt.Errorf("the alarm %q is due, and may have run since an earlier import: "+
				"--overwrite sets it again", given.Name)}
		default:
			w.alarms[given.Name] = a
		}
	}
	if len(w.alarms) == 0 {
		return nil
	}
	return o.checkAlarms(w)
}

// alarmOf checks an exported alarm. Only a compiled-in kind can tell whether it has the alarm's command.
func (o operator) alarmOf(given keeper.Alarm) (*alarm, error) {
	a := &alarm{When: max(given.At, 0), Payload: given.Stored}
	if a.Payload == nil {
		a.Payload = jsonCommand(given.Name, orNull(given.Message))
	}
	command, message, err := openCommand(a.Payload)
	switch {
	case given.Name == "" || !utf8.ValidString(given.Name):
		return nil, errors.New("its name is empty, or is not UTF-8")
	case err == nil && o.remote != nil:
		_, err = o.client().turnOf(command, message, call{cause: byAlarm})
		return a, err
	}
	return a, cmp.Or(err, o.kind.canRing(command))
}
