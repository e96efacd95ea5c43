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
func (o operator) put(ctx sharding.Context, r keeper.DataRequest, out *output) (keeper.DataReply, error) {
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
	if len(o.kind.events) > 0 {
		return nil, rejected("%s", errPutOfEvents), nil
	}
	present, err := o.stateRow()
	if err != nil {
		return nil, keeper.DataReply{}, err
	}
	next, err := o.prepare(ctx, r)
	if _, down := errors.AsType[*unavailable](err); down {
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
	if next.fromJSON && o.remote == nil && o.kept.all != nil && !o.survivesJSON(o.state, o.kept) {
		return nil, rejected("the present state has data that JSON cannot represent, and that would be lost: " +
			"send the entity a command, or delete it first"), nil
	}
	return &next, reply, nil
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
func (o operator) checkAssumedVersion(r keeper.DataRequest, next replacement, present []byte) error {
	const hint = `say which version the text has, with --version or the key "version"`
	stored, _, _ := openVersioned(present)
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
func (o operator) store(next replacement, by string, out *output) {
	o.history.supersede(o.present(), by, true, out)
	o.noteEdit()
	o.state, o.kept = next.state, next.kept
	o.setStateErr(nil)
	o.noteRow(next.row)
	if o.meta.Whole == 0 && bytes.Equal(next.kept.all, next.kept.known) {
		o.meta.Whole = 1
	}
	out.write(sharding.Row{Key: []byte{rowState}, Value: next.row})
}

// hasEqual reports whether the state has the same value as a replacement. With exactly set, a service's state must also
// have the same text, apart from white space.
func (o operator) hasEqual(next replacement, exactly bool) bool {
	if o.remote == nil || o.kept.all == nil {
		return bytes.Equal(o.kept.all, next.kept.all)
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
	case o.remote == nil && !o.survivesJSON(stored.state, stored.kept):
		return stored, errors.New(`the state was edited, but "stored" has data that JSON cannot represent: ` +
			`undo the edit, or remove "stored" to drop that data`)
	case r.State == nil:
		return stored, errors.New(`the state was edited, and is too large to be sent with "stored": remove that key`)
	}
	return o.prepareJSON(ctx, r)
}

// prepareJSON takes the JSON of a request.
func (o operator) prepareJSON(ctx sharding.Context, r keeper.DataRequest) (next replacement, err error) {
	version := o.kind.states.version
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
		return o.remote != nil && (!o.hasStateRow() || bytes.Equal(next.kept.all, o.kept.all))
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
		_, text, err = o.kind.stateJSON(stored.state)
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
func (o operator) compiledStateOf(r keeper.DataRequest) (next replacement, err error) {
	states, fromJSON := &o.kind.states, o.kind.fromJSON
	older, isOlder := states.older[r.Version]
	if isOlder {
		fromJSON = older.fromJSON
	} else if r.Version != 0 && r.Version != states.version {
		return next, fmt.Errorf("the state has version %d, and the code has version %d: deploy the newer code first",
			r.Version, states.version)
	}
	var state any
	err = o.protect(func() (err error) {
		state, err = fromJSON(compact(r.State)) // an export has no white space, so it would not survive one
		return err
	})
	if err != nil {
		return next, fmt.Errorf("the state does not fit the kind %s: %w", o.kind.name, err)
	}
	next, err = o.fromValue(state)
	if err != nil || !isOlder {
		return next, err
	}
	next, err = o.fromRow(versioned(r.Version, next.kept.all))
	next.fromJSON = true
	return next, err
}

// fromValue encodes a state that was made of JSON.
func (o operator) fromValue(state any) (next replacement, err error) {
	var b []byte
	err = o.protect(func() (err error) {
		b, err = encodeValue(state, codec.Stored)
		return err
	})
	if err == nil && len(b) > o.stateLimit() {
		err = stateTooLarge(len(b), o.stateLimit())
	}
	return replacement{row: versioned(o.kind.states.version, b), state: state, kept: image{b, b}, fromJSON: true}, err
}

// fromRow decodes the value of a state's row.
func (o operator) fromRow(row []byte) (next replacement, err error) {
	next.row = row
	err = o.protect(func() (err error) {
		next.state, next.kept, err = o.kind.states.decode(row)
		return err
	})
	if s, ok := next.state.(*keeper.ServiceState); ok && (s.Version < 1 || !contract.IsState(s.JSON)) {
		err = errors.New("they are not the state of a service")
	}
	return next, err
}

// survivesJSON reports whether a state is stored with the same bytes after a conversion to JSON and back.
func (o operator) survivesJSON(state any, kept image) bool {
	var again []byte
	err := o.protect(func() error {
		_, text, err := o.kind.stateJSON(state)
		if err == nil {
			state, err = o.kind.fromJSON(text)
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
	if err == nil && !bytes.Equal(revised.kept.all, o.kept.all) {
		*s.Revision() = highest + 1
		revised, err = o.fromValue(s)
	}
	next.row, next.kept = revised.row, revised.kept
	return next, err
}
