package durable

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/droverhq/drover/internal/base/jsonscan"
	"github.com/droverhq/drover/internal/data/codec"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
)

// replacement is a state that an operator wants to store. It is never merged with the present one.
type replacement struct {
	row      []byte
	state    any
	kept     image
	fromJSON bool
	// assumed is the version of the code, if the request names none, and otherwise 0.
	assumed int
}

var errPutOfEvents = errors.New("the kind has events, and a state that they do not explain would contradict them: " +
	"send the entity a command instead")

var errNullState = errors.New("the state is null, which tools write for a missing value: give a state, or remove " +
	"the entity with drover entity delete")

// put replaces the state. Alarms, open work and the log stay.
func (e *entity) put(ctx sharding.Context, r keeper.DataRequest, out *output) (keeper.DataReply, error) {
	next, reply, err := e.planPut(ctx, r)
	if err == nil && next != nil && !r.DryRun {
		by := keeper.ByImport
		if r.Op == keeper.Put {
			by = keeper.ByPut
		}
		e.store(*next, by, out)
	}
	return reply, err
}

// planPut decides the outcome of a put, and changes nothing. The replacement is nil if there is nothing to store.
func (e *entity) planPut(ctx sharding.Context, r keeper.DataRequest) (*replacement, keeper.DataReply, error) {
	if len(e.kind.events) > 0 {
		return nil, rejected("%s", errPutOfEvents), nil
	}
	present, err := e.stateRow()
	if err != nil {
		return nil, keeper.DataReply{}, err
	}
	next, err := e.prepare(ctx, r)
	if _, down := errors.AsType[*unavailable](err); down {
		return nil, keeper.DataReply{}, err
	} else if err != nil {
		return nil, rejected("%s", err), nil
	}
	reply := e.outcomeOfPut(r, next, present)
	if reply.Outcome != keeper.Created && reply.Outcome != keeper.Replaced {
		return nil, reply, nil
	}
	if err := e.checkAssumedVersion(r, next, present); err != nil {
		return nil, rejected("%s", err), nil
	}
	if err := e.host.Projector().CheckState(keeper.StateIn(present), keeper.StateIn(next.row)); err != nil {
		return nil, rejected("%s", err), nil
	}
	if next.fromJSON && e.remote == nil && e.kept.all != nil && !e.survivesJSON(e.state, e.kept) {
		return nil, rejected("the present state has data that JSON cannot represent, and that would be lost: " +
			"send the entity a command, or delete it first"), nil
	}
	return &next, reply, nil
}

// outcomeOfPut compares a replacement and the request's etag with the row of the present state.
func (e *entity) outcomeOfPut(r keeper.DataRequest, next replacement, present []byte) keeper.DataReply {
	etag := etagOf(present)
	mayReplace := r.Force || r.ETag == etag || r.Op == keeper.Put && r.ETag == ""
	switch {
	case bytes.Equal(next.row, present),
		(r.Op != keeper.Put || next.assumed != 0) && e.hasEqual(next, mayReplace || r.Op == keeper.Put):
		return keeper.DataReply{Outcome: keeper.Unchanged, ETag: etag}
	case present == nil && r.Op == keeper.Put && r.ETag != "" && r.ETag != keeper.NoState:
		return leftAlone(keeper.Conflict, "the entity has no state, so the etag %.40s does not match", r.ETag)
	case present == nil:
		return keeper.DataReply{Outcome: keeper.Created, ETag: keeper.ETag(next.row)}
	case mayReplace:
		return keeper.DataReply{Outcome: keeper.Replaced, ETag: keeper.ETag(next.row)}
	case r.ETag == "", r.ETag == keeper.NoState:
		return leftAlone(keeper.Conflict, "the entity has a different state, with the etag %s", etag)
	}
	return leftAlone(keeper.Conflict, "the entity has a different state, with the etag %s instead of %.40s", etag,
		r.ETag)
}

// checkAssumedVersion refuses a state without a version if it may have another one than the code. Its upgrade would
// otherwise be skipped, or run twice. The etag of the present state shows that the text was made from that state.
func (e *entity) checkAssumedVersion(r keeper.DataRequest, next replacement, present []byte) error {
	const hint = `say which version the text has, with --version or the key "version"`
	stored, _, _ := openVersioned(present)
	if e.remote != nil {
		stored = e.serviceState().Version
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
func (e *entity) store(next replacement, by string, out *output) {
	e.history.supersede(e.present(), by, true, out)
	e.noteEdit()
	e.state, e.kept = next.state, next.kept
	e.setStateErr(nil)
	if e.noteRow(next.row); e.meta.Whole == 0 && bytes.Equal(next.kept.all, next.kept.known) {
		e.meta.Whole = 1
	}
	out.write(sharding.Row{Key: []byte{rowState}, Value: next.row})
}

// hasEqual reports whether the state has the same value as a replacement. With exactly set, a service's state must also
// have the same text, apart from white space.
func (e *entity) hasEqual(next replacement, exactly bool) bool {
	if e.remote == nil || e.kept.all == nil {
		return bytes.Equal(e.kept.all, next.kept.all)
	}
	a, b := e.serviceState(), next.state.(*keeper.ServiceState)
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
func (e *entity) prepare(ctx sharding.Context, r keeper.DataRequest) (next replacement, err error) {
	if r.Stored != nil {
		next, err = e.prepareStored(ctx, r)
	} else {
		next, err = e.prepareJSON(ctx, r)
	}
	if err != nil {
		return next, err
	}
	return e.withNewRevision(next)
}

// prepareStored takes the stored bytes of a request, unless its JSON was edited.
func (e *entity) prepareStored(ctx sharding.Context, r keeper.DataRequest) (replacement, error) {
	stored, err := e.fromRow(r.Stored)
	if err != nil {
		return stored, fmt.Errorf("the stored bytes cannot be read: %w", err)
	}
	switch edited := e.isEdited(stored, r); {
	case !edited && e.remote != nil:
		_, err = e.checkServiceVersion(ctx, stored.state.(*keeper.ServiceState).Version)
		return stored, err
	case !edited:
		return stored, nil
	case e.remote == nil && !e.survivesJSON(stored.state, stored.kept):
		return stored, errors.New(`the state was edited, but "stored" has data that JSON cannot represent: ` +
			`undo the edit, or remove "stored" to drop that data`)
	case r.State == nil:
		return stored, errors.New(`the state was edited, and is too large to be sent with "stored": remove that key`)
	}
	return e.prepareJSON(ctx, r)
}

// prepareJSON takes the JSON of a request.
func (e *entity) prepareJSON(ctx sharding.Context, r keeper.DataRequest) (next replacement, err error) {
	version := e.kind.states.version
	if e.remote == nil {
		next, err = e.compiledStateOf(r)
	} else if next, err = e.serviceStateOf(ctx, r); err == nil {
		version = next.state.(*keeper.ServiceState).Version
	}
	if r.Version == 0 {
		next.assumed = version
	}
	if err == nil && string(bytes.TrimSpace(r.State)) == "null" && !e.acceptsNull(r, next) {
		err = errNullState
	}
	return next, err
}

// acceptsNull reports whether null can be taken for the state itself. In an import, only the etag of an export shows
// that. A put may create a service's entity with it, which loses nothing.
func (e *entity) acceptsNull(r keeper.DataRequest, next replacement) bool {
	if r.Op == keeper.Put {
		return e.remote != nil && (!e.hasStateRow() || bytes.Equal(next.kept.all, e.kept.all))
	}
	return r.ETag == keeper.ETag(next.row)
}

// isEdited reports whether a request's JSON differs from both forms that an export may have given its stored bytes.
func (e *entity) isEdited(stored replacement, r keeper.DataRequest) bool {
	hash := r.StateHash
	if r.State != nil {
		hash = jsonscan.Hash(r.State)
	} else if hash == 0 {
		return false
	}
	var text []byte
	err := e.protect(func() (err error) {
		_, text, err = e.kind.stateJSON(stored.state)
		return err
	})
	if err == nil && jsonscan.Hash(text) == hash {
		return e.isRespelt(text, r)
	}
	_, text, err = foreignJSON(stored.row)
	return err != nil || jsonscan.Hash(text) != hash
}

// isRespelt reports whether a request spells the exported JSON differently where the kind keeps the spelling, as in a
// json.RawMessage.
func (e *entity) isRespelt(exported []byte, r keeper.DataRequest) bool {
	if e.remote != nil || r.State == nil || bytes.Equal(compact(r.State), exported) {
		return false
	}
	given, errGiven := e.compiledStateOf(keeper.DataRequest{State: r.State})
	original, errOriginal := e.compiledStateOf(keeper.DataRequest{State: exported})
	return errGiven == nil && errOriginal == nil && !bytes.Equal(given.row, original.row)
}

func (e *entity) serviceStateOf(ctx sharding.Context, r keeper.DataRequest) (replacement, error) {
	if most := max(contract.MaxState, len(e.serviceState().JSON)); len(r.State) > most {
		return replacement{}, stateTooLarge(len(r.State), most)
	}
	if !contract.IsState(r.State) {
		return replacement{}, errors.New("the state is not JSON in UTF-8")
	}
	version, err := e.checkServiceVersion(ctx, r.Version)
	if err != nil {
		return replacement{}, err
	}
	return e.fromValue(&keeper.ServiceState{Version: version, JSON: r.State})
}

// checkServiceVersion refuses a version that the code could not read, and replaces 0 with the code's. While the service
// is down, any version up to the present state's is accepted.
func (e *entity) checkServiceVersion(ctx sharding.Context, version int) (int, error) {
	switch d, err := e.remote.service.Describe(ctx); {
	case err != nil && (version == 0 || version > e.serviceState().Version):
		return 0, &unavailable{fmt.Errorf("the version of the state cannot be checked: %w", err)}
	case err == nil && version > d.Version:
		return 0, fmt.Errorf("the state has version %d, and the code has version %d: deploy the newer code first",
			version, d.Version)
	case version == 0:
		return d.Version, nil
	}
	return version, nil
}

// compiledStateOf decodes the JSON of a request as the type of its version, and upgrades it.
func (e *entity) compiledStateOf(r keeper.DataRequest) (next replacement, err error) {
	states, fromJSON := &e.kind.states, e.kind.fromJSON
	older, isOlder := states.older[r.Version]
	if isOlder {
		fromJSON = older.fromJSON
	} else if r.Version != 0 && r.Version != states.version {
		return next, fmt.Errorf("the state has version %d, and the code has version %d: deploy the newer code first",
			r.Version, states.version)
	}
	var state any
	err = e.protect(func() (err error) {
		state, err = fromJSON(compact(r.State)) // an export has no white space, so it would not survive one
		return err
	})
	if err != nil {
		return next, fmt.Errorf("the state does not fit the kind %s: %w", e.kind.name, err)
	}
	if next, err = e.fromValue(state); err != nil || !isOlder {
		return next, err
	}
	next, err = e.fromRow(versioned(r.Version, next.kept.all))
	next.fromJSON = true
	return next, err
}

// fromValue encodes a state that was made of JSON.
func (e *entity) fromValue(state any) (next replacement, err error) {
	var b []byte
	err = e.protect(func() (err error) {
		b, err = encodeValue(state, codec.Stored)
		return err
	})
	if err == nil && len(b) > e.stateLimit() {
		err = stateTooLarge(len(b), e.stateLimit())
	}
	return replacement{row: versioned(e.kind.states.version, b), state: state, kept: image{b, b}, fromJSON: true}, err
}

// fromRow decodes the value of a state's row.
func (e *entity) fromRow(row []byte) (next replacement, err error) {
	next.row = row
	err = e.protect(func() (err error) {
		next.state, next.kept, err = e.kind.decode(row)
		return err
	})
	if s, ok := next.state.(*keeper.ServiceState); ok && (s.Version < 1 || !contract.IsState(s.JSON)) {
		err = errors.New("they are not the state of a service")
	}
	return next, err
}

// survivesJSON reports whether a state is stored with the same bytes after a conversion to JSON and back.
func (e *entity) survivesJSON(state any, kept image) bool {
	var again []byte
	err := e.protect(func() error {
		_, text, err := e.kind.stateJSON(state)
		if err == nil {
			state, err = e.kind.fromJSON(text)
		}
		if err == nil {
			again, err = encodeValue(state, codec.Unchecked)
		}
		return err
	})
	return err == nil && bytes.Equal(again, kept.all)
}

func stateTooLarge(size, most int) error {
	return fmt.Errorf("the state has %d bytes, and an entity keeps at most %d", size, most)
}

// highestRevision returns the highest keeper.Revision that a caller may hold, or 0.
func (e *entity) highestRevision() keeper.Revision {
	return max(e.ownRevision(), keeper.RevisionAt(e.host.LostAt()))
}

// ownRevision is highestRevision without the writes that the type has lost.
func (e *entity) ownRevision() keeper.Revision {
	highest := e.history.current().revision
	if s, ok := e.state.(keeper.Revised); ok {
		highest = max(highest, *s.Revision())
		if e.stateErr != nil { // its revision is unknown
			highest = max(highest, keeper.RevisionAt(uint64(max(millis(e.meta.Now), 0))))
		}
	}
	return highest
}

// withNewRevision gives a replacement a revision that no caller holds. One that otherwise equals the present state
// gets the present revision, so that repeating a repair changes nothing.
func (e *entity) withNewRevision(next replacement) (replacement, error) {
	s, ok := next.state.(keeper.Revised)
	highest := e.highestRevision()
	if !ok || highest == 0 || *s.Revision() > highest {
		return next, nil
	}
	*s.Revision() = *e.state.(keeper.Revised).Revision()
	revised, err := e.fromValue(s)
	if err == nil && !bytes.Equal(revised.kept.all, e.kept.all) {
		*s.Revision() = highest + 1
		revised, err = e.fromValue(s)
	}
	next.row, next.kept = revised.row, revised.kept
	return next, err
}
