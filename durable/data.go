package durable

import (
	"fmt"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

var errDataInactive = fmt.Errorf("%w: the entity's owner has not activated cluster version 9", sharding.ErrUnavailable)

// serveData answers a keeper.DataRequest. An operation returns an error only if it has changed nothing, and may succeed
// later.
func (e *entity) serveData(in *sharding.Incoming, out *output) {
	r, err := keeper.DecodeData[keeper.DataRequest](in.Payload)
	if err != nil {
		out.Err = fmt.Errorf("%w: %w", sharding.ErrBadMessage, err)
		return
	}
	if state, _, _ := strings.Cut(r.ETag, entriesSeparator); state != "" && r.Op != keeper.Revert {
		r.ETag = state // only a revert replaces the entries too
	}
	var reply keeper.DataReply
	switch {
	case !e.host.Supports(keeper.DataOps):
		err = errDataInactive
	case r.Op == keeper.Purge:
		reply, err = e.purge(r, out)
	case e.damage != nil:
		reply = rejected("%s", unreadable(in.Context, e.damage.err))
	case r.Op == keeper.History:
		reply, err = e.listPast(r.Number)
	case e.reverting() != nil && (r.Op != keeper.Revert || e.HasTask()): // one that has failed can be undone
		err = e.reverting()
	case r.Op == keeper.Put, r.Op == keeper.Import:
		reply, err = e.put(in.Context, r, out)
	case r.Op == keeper.ImportParts:
		reply, err = e.importParts(in.Context, r, out)
	case r.Op == keeper.ImportEntries:
		reply, err = e.importEntries(r, out)
	case r.Op == keeper.ListEntries:
		reply, err = e.listEntries(r.Query)
	case r.Op == keeper.Revert:
		reply, err = e.revert(in.Context, r, out)
	default:
		reply = rejected("%s operation %d: upgrade it", keeper.OlderOwner, r.Op)
	}
	if err != nil {
		out.Err, out.Unbegun = err, true
		return
	}
	if reply.ETag != "" && r.Op == keeper.Put {
		reply.ETag = withEntries(reply.ETag, e.collections.catalog.Mark().Sum)
	}
	out.Reply = keeper.EncodeData(keeper.FormatData, reply)
}

func rejected(format string, args ...any) keeper.DataReply {
	return leftAlone(keeper.Rejected, format, args...)
}

func leftAlone(o keeper.Outcome, format string, args ...any) keeper.DataReply {
	return keeper.DataReply{Outcome: o, Detail: errorText(fmt.Errorf(format, args...))}
}

// present describes the entity to its history.
func (e *entity) present() present {
	return present{
		now: e.meta.Now, retention: e.retention(), active: e.host.Supports(keeper.DataOps),
		version: e.kind.states.version, state: e.kept.all, differs: e.rowDiffers,
		entries: e.collections.catalog.Mark(),
	}
}

// retention returns how long replaced states are kept. The history of a kind with events is its events.
func (e *entity) retention() time.Duration {
	if len(e.kind.events) > 0 {
		return 0
	}
	return e.host.History()
}

func (e *entity) hasStateRow() bool { return e.kept.all != nil || e.rowDiffers }

// noteRow receives the state's row, which was just read or is being written as it is.
func (e *entity) noteRow(row []byte) {
	e.rowDiffers = e.stateErr != nil || !e.kind.isPresentVersion(row)
	e.history.noteRow(e.present(), row)
}

// stateRow returns the value of the state's row, or nil if there is none.
func (e *entity) stateRow() ([]byte, error) {
	switch {
	case e.rowDiffers:
		return e.readStateRow()
	case e.kept.all == nil:
		return nil, nil
	}
	return versioned(e.kind.states.version, e.kept.all), nil
}

// isPresentVersion reports whether the row of a state needs no conversion.
func (k *kind) isPresentVersion(row []byte) bool {
	version, _, err := openVersioned(row)
	return err == nil && version == k.states.version
}

const entriesSeparator = "."

// withEntries extends the etag of a state by the sum of the entries, if there are any.
func withEntries(etag string, sum uint64) string {
	if sum == 0 {
		return etag
	}
	return fmt.Sprintf("%s%s%016x", etag, entriesSeparator, sum)
}

// etagOf returns the etag of a state's row, and "" for nil.
func etagOf(row []byte) string {
	if row == nil {
		return ""
	}
	return keeper.ETag(row)
}
