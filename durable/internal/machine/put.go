package machine

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/droverhq/drover/durable/internal/evolve"
	"github.com/droverhq/drover/durable/internal/history"
	"github.com/droverhq/drover/durable/internal/idempotency"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/internal/encoding/jsonscan"
	"github.com/droverhq/drover/sharding"
)

// replacement is a state that an operator wants to store. It is never merged with the present one.
type replacement struct {
	row      []byte
	state    any
	image    evolve.Image
	fromJSON bool
	// assumed is the version of the code, if the request names none, and otherwise 0.
	assumed int
	// line is the lineSum of an import that creates the entity, and otherwise 0.
	line uint64
}

var errPutOfEvents = errors.New("the kind has events, and a state that they do not explain would contradict them: " +
	"send the entity a command instead")

var errNullState = errors.New("the state is null, which tools write for a missing value: give a state, or remove " +
	"the entity with drover entity delete")

// put replaces the state. Alarms, open work and the log stay.
func (o operator) put(ctx sharding.Context, r keeper.DataRequest, out *rows.Output) (keeper.DataReply, error) {
	next, reply, err := o.planPut(ctx, r)
	if err == nil && next != nil && !r.DryRun {
		by := keeper.ByImport
		if r.Op == keeper.Put {
			by = keeper.ByPut
		}
		o.store(*next, by, out)
	}
	return reply, err
}

// planPut decides the outcome of a put, and changes nothing. The replacement is nil if there is nothing to store.
func (o operator) planPut(ctx sharding.Context, r keeper.DataRequest) (*replacement, keeper.DataReply, error) {
	if len(o.kind.Events) > 0 {
		return nil, rejected("%s", errPutOfEvents), nil
	}
	present, err := o.stateRow()
	if err != nil {
		return nil, keeper.DataReply{}, err
	}
	next, err := o.prepare(ctx, r)
	if _, down := errors.AsType[*wire.UnavailableError](err); down {
		return nil, keeper.DataReply{}, err
	} else if err != nil {
		return nil, rejected("%s", err), nil
	}
	reply := o.outcomeOfPut(r, next, present)
	if reply.Outcome != keeper.Created && reply.Outcome != keeper.Replaced {
		return nil, reply, nil
	}
	if err := o.checkAssumedVersion(r, next, present); err != nil {
		return nil, rejected("%s", err), nil
	}
	if err := o.host.Projector().CheckState(keeper.StateIn(present), keeper.StateIn(next.row)); err != nil {
		return nil, rejected("%s", err), nil
	}
	if next.fromJSON && o.remote == nil && o.image.Stored != nil && !o.survivesJSON(o.state, o.image) {
		return nil, rejected("the present state has data that JSON cannot represent, and that would be lost: " +
			"send the entity a command, or delete it first"), nil
	}
	if present == nil {
		next.line = lineSum(r)
	}
	if o.remote != nil {
		reply.Warning, err = o.client().checkState(ctx, next.state.(*keeper.ServiceState))
	}
	if err != nil {
		return nil, rejected("%s", err), nil
	}
	if next.line != 0 && next.line == o.history.Lineage().Imported && !r.Force {
		reply.Warning = strings.TrimPrefix(reply.Warning+"; "+createdAgain, "; ")
	}
	return &next, reply, nil
}

// createdAgain is a warning, since the export of an unchanged entity can equal the line that has created it.
const createdAgain = "entities that were deleted since these lines first created them are created again: if the " +
	"lines are an export of this type, delete those entities again"

// checkState has the service read a state, and returns an error if it cannot. A repair must also work while the service
// is down, so a state that cannot be checked only gets a warning.
func (sc serviceClient) checkState(ctx sharding.Context, s *keeper.ServiceState) (warning string, _ error) {
	const unchecked = "states were not checked against the code: "
	d, err := sc.remote.service.Describe(ctx)
	var result *contract.Result
	if err == nil && d.Checks {
		result, err = sc.remote.service.Turns(ctx, contract.CheckOf(sc.remote.id, s.Version, s.JSON))
	}
	var outcome contract.Outcome
	if result != nil && len(result.Turns) > 0 {
		outcome = result.Turns[0]
	}
	var fields contract.Fields
	switch {
	case err != nil:
		return unchecked + "the service is unavailable", nil
	case outcome.Failed != nil:
		return "", errors.New("the code cannot read the state: " + *outcome.Failed)
	case json.Unmarshal(outcome.Reply, &fields) != nil:
		return unchecked + "the service's library cannot check them", nil
	case fields.Unreadable != "":
		return "", errors.New("the code cannot read the state: " + fields.Unreadable)
	case len(fields.Mistyped) > 0:
		return fmt.Sprintf("the field %.60q has another type than its default in the code", fields.Mistyped[0]), nil
	case len(fields.Unknown) > 0:
		return fmt.Sprintf("the code does not know the field %.60q", fields.Unknown[0]), nil
	}
	return "", nil
}

// outcomeOfPut compares a replacement and the request's etag with the row of the present state.
func (o operator) outcomeOfPut(r keeper.DataRequest, next replacement, present []byte) keeper.DataReply {
	etag := etagOf(present)
	mayReplace := r.Force || r.ETag == etag || r.Op == keeper.Put && r.ETag == ""
	switch {
	case bytes.Equal(next.row, present),
		(r.Op != keeper.Put || next.assumed != 0) && o.hasEqual(next, mayReplace || r.Op == keeper.Put):
		return keeper.DataReply{Outcome: keeper.Unchanged, ETag: etag}
	case present == nil && r.Op == keeper.Put && r.ETag != "" && r.ETag != keeper.NoState:
		return history.Declined(keeper.Conflict, "the entity has no state, so the etag %.40s does not match", r.ETag)
	case present == nil && !r.Force && o.isDeletedSince(lineSum(r)):
		return history.Declined(keeper.Conflict, "the entity was deleted or purged: to create it again, remove the "+
			`line's "etag", or pass --overwrite`)
	case present == nil:
		return keeper.DataReply{Outcome: keeper.Created, ETag: keeper.ETag(next.row)}
	case mayReplace:
		return keeper.DataReply{Outcome: keeper.Replaced, ETag: keeper.ETag(next.row)}
	case r.ETag == "", r.ETag == keeper.NoState:
		return history.Declined(keeper.Conflict, "the entity has a different state, with the etag %s", etag)
	}
	return history.Declined(keeper.Conflict, "the entity has a different state, with the etag %s instead of %.40s",
		etag, r.ETag)
}

// lineSum identifies an exported line. It returns 0 for a line without an etag.
func lineSum(r keeper.DataRequest) uint64 {
	if r.ETag == "" || r.ETag == keeper.NoState {
		return 0
	}
	return history.Checksum(slices.Concat([]byte(r.ETag), r.State, r.Stored))
}

// isDeletedSince reports whether a line may be an export of this entity, which has no state now. The marks of a write
// outlive a deletion and a purge. The line that has created the entity came from elsewhere, and may do so again.
func (o operator) isDeletedSince(line uint64) bool {
	l := o.history.Lineage()
	return line != 0 && line != l.Imported && (o.meta.StrictMerge != 0 || l != history.Lineage{})
}

// checkAssumedVersion refuses a state without a version if it may have another one than the code. Its upgrade would
// otherwise be skipped, or run twice. The etag of the present state shows that the text was made from that state.
func (o operator) checkAssumedVersion(r keeper.DataRequest, next replacement, present []byte) error {
	const hint = `say which version the text has, with --version or the key "version"`
	stored, _, _ := rows.ParseVersioned(present)
	if o.remote != nil {
		stored = o.serviceState().Version
	}
	switch {
	case r.CopyOfVersion != 0 && r.CopyOfVersion != r.Version:
		return fmt.Errorf(`the state is a copy of "before", which has version %d: set "version" to that, or if the `+
			`state has the line's version, remove "before"`, r.CopyOfVersion)
	case next.assumed == 0:
	case stored != 0 && stored != next.assumed:
		return fmt.Errorf("no version is given, the stored state has version %d, and the code has version %d: %s",
			stored, next.assumed, hint)
	case next.assumed > 1 && (stored == 0 || r.ETag != etagOf(present)):
		return fmt.Errorf("no version is given, and the code reads versions 1 to %d: %s", next.assumed, hint)
	}
	return nil
}

// store writes a replacement, and saves the present state.
func (o operator) store(next replacement, by string, out *rows.Output) {
	o.history.BeforeWrite(o.present(), by, true, out)
	o.noteEdit()
	if next.line != 0 {
		o.history.NoteImport(next.line)
	}
	o.state, o.image = next.state, next.image
	o.setStateErr(nil)
	o.noteRow(next.row)
	if o.meta.StrictMerge == 0 && bytes.Equal(next.image.Stored, next.image.Known) {
		o.meta.StrictMerge = 1
	}
	out.Write(sharding.Row{Key: []byte{rows.KeyState}, Value: next.row})
}

// hasEqual reports whether the state has the same value as a replacement. With exactly set, a service's state must also
// have the same text, apart from white space.
func (o operator) hasEqual(next replacement, exactly bool) bool {
	if o.remote == nil || o.image.Stored == nil {
		return bytes.Equal(o.image.Stored, next.image.Stored)
	}
	a, b := o.serviceState(), next.state.(*keeper.ServiceState)
	switch {
	case next.assumed == 0 && a.Version != b.Version:
		return false
	case exactly:
		return bytes.Equal(compact(a.JSON), compact(b.JSON))
	}
	return jsonscan.Hash(a.JSON) == jsonscan.Hash(b.JSON)
}

// compact removes the white space between the tokens of JSON. Any other text is returned as it is.
func compact(text []byte) []byte {
	var b bytes.Buffer
	if json.Compact(&b, text) != nil {
		return text
	}
	return b.Bytes()
}

// prepare checks the state of a request. The error is an *unavailable if the service cannot be asked for its version.
func (o operator) prepare(ctx sharding.Context, r keeper.DataRequest) (next replacement, err error) {
	if r.Stored != nil {
		next, err = o.prepareStored(ctx, r)
	} else {
		next, err = o.prepareJSON(ctx, r)
	}
	if err != nil {
		return next, err
	}
	return o.withNewRevision(next)
}

// prepareStored takes the stored bytes of a request, unless its JSON was edited.
func (o operator) prepareStored(ctx sharding.Context, r keeper.DataRequest) (replacement, error) {
	stored, err := o.fromRow(r.Stored)
	if err != nil {
		return stored, fmt.Errorf("the stored bytes cannot be read: %w", err)
	}
	switch edited := o.isEdited(stored, r); {
	case !edited && o.remote != nil:
		_, err = o.checkServiceVersion(ctx, stored.state.(*keeper.ServiceState).Version)
		return stored, err
	case !edited:
		return stored, nil
	case o.remote == nil && !o.survivesJSON(stored.state, stored.image):
		return stored, errors.New(`the state was edited, but "stored" has data that JSON cannot represent: ` +
			`undo the edit, or remove "stored" to drop that data`)
	case r.State == nil:
		return stored, errors.New(`the state was edited, and is too large to be sent with "stored": remove that key`)
	}
	return o.prepareJSON(ctx, r)
}

// prepareJSON takes the JSON of a request.
func (o operator) prepareJSON(ctx sharding.Context, r keeper.DataRequest) (next replacement, err error) {
	version := o.kind.States.Version
	if o.remote == nil {
		next, err = o.compiledStateOf(r)
	} else if next, err = o.serviceStateOf(ctx, r); err == nil {
		version = next.state.(*keeper.ServiceState).Version
	}
	if r.Version == 0 {
		next.assumed = version
	}
	if err == nil && string(bytes.TrimSpace(r.State)) == "null" && !o.acceptsNull(r, next) {
		err = errNullState
	}
	return next, err
}

// acceptsNull reports whether null can be taken for the state itself. In an import, only the etag of an export shows
// that. A put may create a service's entity with it, which loses nothing.
func (o operator) acceptsNull(r keeper.DataRequest, next replacement) bool {
	if r.Op == keeper.Put {
		return o.remote != nil && (!o.hasStateRow() || bytes.Equal(next.image.Stored, o.image.Stored))
	}
	return r.ETag == keeper.ETag(next.row)
}

// isEdited reports whether a request's JSON differs from both forms that an export may have given its stored bytes.
func (o operator) isEdited(stored replacement, r keeper.DataRequest) bool {
	hash := r.StateHash
	if r.State != nil {
		hash = jsonscan.Hash(r.State)
	} else if hash == 0 {
		return false
	}
	var text []byte
	err := o.protect(func() (err error) {
		_, text, err = o.kind.StateJSON(stored.state)
		return err
	})
	if err == nil && jsonscan.Hash(text) == hash {
		return o.isRespelt(text, r)
	}
	_, text, err = foreignJSON(stored.row)
	return err != nil || jsonscan.Hash(text) != hash
}

// isRespelt reports whether a request spells the exported JSON differently where the kind keeps the spelling, as in a
// json.RawMessage.
func (o operator) isRespelt(exported []byte, r keeper.DataRequest) bool {
	if o.remote != nil || r.State == nil || bytes.Equal(compact(r.State), exported) {
		return false
	}
	given, errGiven := o.compiledStateOf(keeper.DataRequest{State: r.State})
	original, errOriginal := o.compiledStateOf(keeper.DataRequest{State: exported})
	return errGiven == nil && errOriginal == nil && !bytes.Equal(given.row, original.row)
}

func (o operator) serviceStateOf(ctx sharding.Context, r keeper.DataRequest) (replacement, error) {
	if most := max(contract.MaxState, len(o.serviceState().JSON)); len(r.State) > most {
		return replacement{}, stateTooLarge(len(r.State), most)
	}
	if !contract.IsState(r.State) {
		return replacement{}, errors.New("the state is not JSON in UTF-8")
	}
	version, err := o.checkServiceVersion(ctx, r.Version)
	if err != nil {
		return replacement{}, err
	}
	return o.fromValue(&keeper.ServiceState{Version: version, JSON: r.State})
}

// checkServiceVersion refuses a version that the code could not read, and replaces 0 with the code's. While the service
// is down, any version up to the present state's is accepted.
func (o operator) checkServiceVersion(ctx sharding.Context, version int) (int, error) {
	switch d, err := o.remote.service.Describe(ctx); {
	case err != nil && (version == 0 || version > o.serviceState().Version):
		return 0, &wire.UnavailableError{Cause: fmt.Errorf("the version of the state cannot be checked: %w", err)}
	case err == nil && version > d.Version:
		return 0, fmt.Errorf("the state has version %d, and the code has version %d: deploy the newer code first",
			version, d.Version)
	case version == 0:
		return d.Version, nil
	}
	return version, nil
}

// compiledStateOf decodes the JSON of a request as the type of its version, and upgrades it.
func (o operator) compiledStateOf(r keeper.DataRequest) (next replacement, err error) {
	states, fromJSON := &o.kind.States, o.kind.FromJSON
	older, isOlder := states.Upgrades[r.Version]
	if isOlder {
		fromJSON = older.FromJSON
	} else if r.Version != 0 && r.Version < states.Oldest() {
		return next, fmt.Errorf("the state has version %d, and the code reads versions from %d on: convert it first",
			r.Version, states.Oldest())
	} else if r.Version != 0 && r.Version != states.Version {
		return next, fmt.Errorf("the state has version %d, and the code has version %d: deploy the newer code first",
			r.Version, states.Version)
	}
	var state any
	err = o.protect(func() (err error) {
		state, err = fromJSON(compact(r.State)) // an export has no white space, so it would not survive one
		return err
	})
	if err != nil {
		return next, fmt.Errorf("the state does not fit the kind %s: %w", o.kind.Name, err)
	}
	next, err = o.fromValue(state)
	if err != nil || !isOlder {
		return next, err
	}
	next, err = o.fromRow(rows.Versioned(r.Version, next.image.Stored))
	next.fromJSON = true
	return next, err
}

// fromValue encodes a state that was made of JSON.
func (o operator) fromValue(state any) (next replacement, err error) {
	var b []byte
	err = o.protect(func() (err error) {
		b, err = wire.EncodeValue(state, codec.Stored)
		return err
	})
	if err == nil && len(b) > o.stateLimit() {
		err = stateTooLarge(len(b), o.stateLimit())
	}
	row := rows.Versioned(o.kind.States.Version, b)
	return replacement{row: row, state: state, image: evolve.Image{Stored: b, Known: b}, fromJSON: true}, err
}

// fromRow decodes the value of a state's row.
func (o operator) fromRow(row []byte) (next replacement, err error) {
	next.row = row
	err = o.protect(func() (err error) {
		next.state, next.image, err = o.kind.States.Decode(row)
		return err
	})
	if s, ok := next.state.(*keeper.ServiceState); ok && (s.Version < 1 || !contract.IsState(s.JSON)) {
		err = errors.New("they are not the state of a service")
	}
	return next, err
}

// survivesJSON reports whether a state is stored with the same bytes after a conversion to JSON and back.
func (o operator) survivesJSON(state any, kept evolve.Image) bool {
	var again []byte
	err := o.protect(func() error {
		_, text, err := o.kind.StateJSON(state)
		if err == nil {
			state, err = o.kind.FromJSON(text)
		}
		if err == nil {
			again, err = wire.EncodeValue(state, codec.Unchecked)
		}
		return err
	})
	return err == nil && bytes.Equal(again, kept.Stored)
}

func stateTooLarge(size, most int) error {
	return fmt.Errorf("the state has %d bytes, and an entity keeps at most %d", size, most)
}

// withNewRevision gives a replacement a revision that no caller holds. One that otherwise equals the present state
// gets the present revision, so that repeating a repair changes nothing.
func (o operator) withNewRevision(next replacement) (replacement, error) {
	s, ok := next.state.(keeper.Revised)
	highest := o.highestRevision()
	if !ok || highest == 0 || *s.Revision() > highest {
		return next, nil
	}
	*s.Revision() = *o.state.(keeper.Revised).Revision()
	revised, err := o.fromValue(s)
	if err == nil && !bytes.Equal(revised.image.Stored, o.image.Stored) {
		*s.Revision() = highest + 1
		revised, err = o.fromValue(s)
	}
	next.row, next.image = revised.row, revised.image
	return next, err
}

// An import may bring alarms and log entries. Entries keep their positions, because states and readers refer to them.
// What the entity already has is skipped, so a request can be repeated. Each request is applied whole or not at all.

// importConflict is why the entity's own log or alarms do not permit an import.
type importConflict struct{ error }

var errSweeping = fmt.Errorf("%w: the entity is still removing trimmed log entries", sharding.ErrUnavailable)

// importParts carries out a keeper.ImportParts.
func (o operator) importParts(ctx sharding.Context, r keeper.DataRequest, out *rows.Output) (keeper.DataReply, error) {
	var next *replacement
	reply := keeper.DataReply{Outcome: keeper.Unchanged}
	hasState := r.State != nil || r.Stored != nil
	if hasState || len(o.kind.Events) > 0 {
		var err error
		next, reply, err = o.planPut(ctx, r)
		if err != nil || reply.Detail != "" {
			return reply, err
		}
	}
	w := &program.Work{Entity: ctx}
	err := o.planLog(w, r, hasState || r.Force || !o.hasStateRow() || o.hasStateOf(r))
	if err == nil {
		err = o.planAlarms(w, r.Alarms, next != nil || r.Force)
	}
	if _, conflict := errors.AsType[importConflict](err); conflict {
		return history.Declined(keeper.Conflict, "%s", err), nil
	} else if _, down := errors.AsType[*wire.UnavailableError](err); down || errors.Is(err, errSweeping) {
		return keeper.DataReply{}, err
	} else if err != nil {
		return rejected("%s", err), nil
	}
	reply.LogEntries, reply.Alarms = len(w.Appends), len(w.Alarms)
	if r.DryRun {
		return reply, nil
	}
	if next != nil {
		o.store(*next, keeper.ByImport, out)
	}
	if before := r.LogStart - 1; len(w.Appends) > 0 && before > o.meta.LastEvent {
		o.meta.LastEvent, o.meta.Snapshot, o.meta.Trimmed, o.meta.Swept = before, before, before, before
	}
	o.log.append(w, &o.meta, out)
	for _, name := range slices.Sorted(maps.Keys(w.Alarms)) {
		o.setAlarm(name, w.Alarms[name], out)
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
func (o operator) planLog(w *program.Work, r keeper.DataRequest, mayAdd bool) error {
	first, count, last := r.LogStart, uint64(len(r.Log)), o.meta.LastEvent
	empty := o.meta.Trimmed == last
	invalid := func(v []byte) bool { return !utf8.Valid(v) || !jsonscan.Valid(v) }
	switch {
	case count == 0:
		return nil
	case first == 0 || first > contract.MaxPosition-count+1 || slices.ContainsFunc(r.Log, invalid):
		return errors.New("a log entry has an invalid position or value")
	case first <= o.meta.Trimmed:
		return importConflict{fmt.Errorf("the entity has trimmed or deleted its log up to position %d, and no "+
			"position is used twice: import the line without its log, or under another ID", o.meta.Trimmed)}
	case !mayAdd && first+count-1 > last:
		return importConflict{errors.New("the entity has a state, and the line's log entries belong to a different " +
			"one, or do not say to which: if it is the same entity, pass --overwrite, which also replaces its state")}
	case first <= last+1:
	case r.LogTrimmed && empty && o.meta.Swept < o.meta.Trimmed:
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
		w.Appends = append(w.Appends, v)
	}
	return o.checkLog(w)
}

// compare checks that the log has some values from a position on.
func (l logReader) compare(position uint64, values [][]byte) error {
	for chunk := range slices.Chunk(values, max(4*rows.TargetBytes>>l.entryBits, 1)) {
		found, err := l.rows(position, len(chunk), false)
		if err != nil {
			return &wire.UnavailableError{Cause: err}
		}
		for i, r := range found {
			entry, err := l.kind.LogEntry(r)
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
func (o operator) planAlarms(w *program.Work, alarms []keeper.Alarm, replace bool) error {
	w.Alarms = map[string]*program.Alarm{}
	for _, given := range alarms {
		a, err := o.alarmOf(given)
		if err != nil {
			return fmt.Errorf("the alarm %.200q: %w", given.Name, err)
		}
		switch own := o.alarms[given.Name]; {
		case own != nil && own.When == a.When &&
			idempotency.Fingerprint(own.Payload) == idempotency.Fingerprint(a.Payload):
		case own != nil && !replace:
			return importConflict{fmt.Errorf("the entity has a different alarm %q: --overwrite replaces it",
				given.Name)}
		case !replace && a.When <= o.meta.Now && o.meta.LastWork > 0:
			return importConflict{fmt.Errorf("the alarm %q is due, and may have run since an earlier import: "+
				"--overwrite sets it again", given.Name)}
		default:
			w.Alarms[given.Name] = a
		}
	}
	if len(w.Alarms) == 0 {
		return nil
	}
	return o.checkAlarms(w)
}

// alarmOf checks an exported alarm. Only a compiled-in kind can tell whether it has the alarm's command.
func (o operator) alarmOf(given keeper.Alarm) (*program.Alarm, error) {
	a := &program.Alarm{When: max(given.At, 0), Payload: given.Stored}
	if a.Payload == nil {
		a.Payload = wire.JSONCommand(given.Name, wire.OrNull(given.Message))
	}
	command, message, err := wire.ParseCommand(a.Payload)
	switch {
	case given.Name == "" || !utf8.ValidString(given.Name):
		return nil, errors.New("its name is empty, or is not UTF-8")
	case err == nil && o.remote != nil:
		_, err = o.client().turnOf(command, message, call{cause: program.ByAlarm})
		return a, err
	}
	return a, cmp.Or(err, o.kind.CheckAlarm(command))
}
