package durable

import (
	"bytes"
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
}

var errPutOfEvents = errors.New("the kind has events, and a state that they do not explain would contradict them: " +
	"send the entity a command instead")

// put replaces the state. Alarms, open work and the log stay.
func (e *entity) put(ctx sharding.Context, r keeper.DataRequest, out *output) (keeper.DataReply, error) {
	if len(e.kind.events) > 0 {
		return rejected("%s", errPutOfEvents), nil
	}
	present, err := e.stateRow()
	if err != nil {
		return keeper.DataReply{}, err
	}
	next, err := e.prepare(ctx, r)
	if _, down := errors.AsType[*unavailable](err); down {
		return keeper.DataReply{}, err
	} else if err != nil {
		return rejected("%s", err), nil
	}
	etag := etagOf(present)
	reply := keeper.DataReply{Outcome: keeper.Replaced, ETag: keeper.ETag(next.row)}
	switch {
	case bytes.Equal(next.row, present), r.Op == keeper.Import && e.hasEqual(next, r.Version == 0):
		return keeper.DataReply{Outcome: keeper.Unchanged, ETag: etag}, nil
	case present == nil && r.Op == keeper.Put && r.ETag != "" && r.ETag != keeper.NoState:
		return leftAlone(keeper.Conflict, "the entity has no state, so the etag %.40s does not match", r.ETag), nil
	case present == nil:
		reply.Outcome = keeper.Created
	case r.Force, r.ETag == etag, r.Op == keeper.Put && r.ETag == "":
	case r.ETag == "", r.ETag == keeper.NoState:
		return leftAlone(keeper.Conflict, "the entity has a different state, with the etag %s", etag), nil
	default:
		return leftAlone(keeper.Conflict, "the entity has a different state, with the etag %s instead of %.40s",
			etag, r.ETag), nil
	}
	if next.fromJSON && e.remote == nil && e.kept.all != nil && !e.survivesJSON(e.state, e.kept) {
		return rejected("the present state has data that JSON cannot represent, and that would be lost: " +
			"send the entity a command, or delete it first"), nil
	}
	switch {
	case r.DryRun:
	case r.Op == keeper.Import:
		e.store(next, keeper.ByImport, out)
	default:
		e.store(next, keeper.ByPut, out)
	}
	return reply, nil
}

// store writes a replacement, and saves the present state.
func (e *entity) store(next replacement, by string, out *output) {
	e.supersede(by, true, out)
	e.state, e.kept = next.state, next.kept
	e.setStateErr(nil)
	if e.noteRow(next.row); e.meta.Whole == 0 && bytes.Equal(next.kept.all, next.kept.known) {
		e.meta.Whole = 1
	}
	out.write(sharding.Row{Key: []byte{rowState}, Value: next.row})
}

// hasEqual reports whether the state has the same value as a replacement, however that is spelt.
func (e *entity) hasEqual(next replacement, anyVersion bool) bool {
	if e.remote == nil || e.kept.all == nil {
		return bytes.Equal(e.kept.all, next.kept.all)
	}
	a, b := e.serviceState(), next.state.(*keeper.ServiceState)
	return (anyVersion || a.Version == b.Version) && jsonscan.Hash(a.JSON) == jsonscan.Hash(b.JSON)
}

// prepare checks the state of a request. The error is an *unavailable if the service cannot be asked for its version.
func (e *entity) prepare(ctx sharding.Context, r keeper.DataRequest) (next replacement, err error) {
	if r.Stored != nil {
		if next, err = e.fromRow(r.Stored); err != nil {
			return next, fmt.Errorf("the stored bytes cannot be read: %w", err)
		}
		switch edited := e.isEdited(next, r); {
		case !edited && e.remote != nil:
			_, err = e.checkServiceVersion(ctx, next.state.(*keeper.ServiceState).Version)
			return next, err
		case !edited:
			return next, nil
		case e.remote == nil && !e.survivesJSON(next.state, next.kept):
			return next, errors.New(`the state was edited, but "stored" has data that JSON cannot represent: ` +
				`undo the edit, or remove "stored" to drop that data`)
		case r.State == nil:
			return next, errors.New(`the state was edited, and is too large to be sent with "stored": remove that key`)
		}
	}
	var state any
	if e.remote != nil {
		state, err = e.serviceStateOf(ctx, r)
	} else {
		state, err = e.compiledStateOf(r)
	}
	if err != nil {
		return next, err
	}
	next, err = e.fromValue(state)
	return next, err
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
		return false
	}
	_, text, err = foreignJSON(stored.row)
	return err != nil || jsonscan.Hash(text) != hash
}

func (e *entity) serviceStateOf(ctx sharding.Context, r keeper.DataRequest) (any, error) {
	if len(r.State) > contract.MaxState {
		return nil, stateTooLarge(len(r.State), contract.MaxState)
	}
	version, err := e.checkServiceVersion(ctx, r.Version)
	return &keeper.ServiceState{Version: version, JSON: r.State}, err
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

func (e *entity) compiledStateOf(r keeper.DataRequest) (state any, err error) {
	if version := e.kind.states.version; r.Version != 0 && r.Version != version {
		return nil, fmt.Errorf("the state has version %d, and this kind takes JSON only in its version %d",
			r.Version, version)
	}
	err = e.protect(func() (err error) {
		state, err = e.kind.fromJSON(r.State)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("the state does not fit the kind %s: %w", e.kind.name, err)
	}
	return state, nil
}

// fromValue encodes a state that was made of JSON.
func (e *entity) fromValue(state any) (next replacement, err error) {
	var b []byte
	err = e.protect(func() (err error) {
		b, err = encodeValue(state, codec.Stored)
		return err
	})
	if err == nil && len(b) > maxState {
		err = stateTooLarge(len(b), maxState)
	}
	return replacement{versioned(e.kind.states.version, b), state, image{b, b}, true}, err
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
