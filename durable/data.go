package durable

import (
	"fmt"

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
	var reply keeper.DataReply
	switch {
	case !e.host.Supports(keeper.DataOps):
		err = errDataInactive
	case r.Op == keeper.Purge:
		reply, err = e.purge(r, out)
	case e.damage != nil:
		reply = rejected("%s", unreadable(in.Context, e.damage.err))
	case r.Op == keeper.Put, r.Op == keeper.Import:
		reply, err = e.put(in.Context, r, out)
	case r.Op == keeper.ImportParts:
		reply, err = e.importParts(in.Context, r, out)
	case r.Op == keeper.History:
		reply, err = e.listPast(r.Number)
	case r.Op == keeper.Revert:
		reply, err = e.revert(in.Context, r, out)
	default:
		reply = rejected("%s operation %d: upgrade it", keeper.OlderOwner, r.Op)
	}
	if err != nil {
		out.Err, out.Unbegun = err, true
		return
	}
	out.Reply = keeper.EncodeData(keeper.FormatData, reply)
}

func rejected(format string, args ...any) keeper.DataReply {
	return leftAlone(keeper.Rejected, format, args...)
}

func leftAlone(o keeper.Outcome, format string, args ...any) keeper.DataReply {
	return keeper.DataReply{Outcome: o, Detail: errorText(fmt.Errorf(format, args...))}
}

// stateRow returns the value of the state's row, or nil if there is none.
func (e *entity) stateRow() ([]byte, error) {
	if !e.rowDiffers {
		return e.keptRow(), nil
	}
	rows, err := e.host.Rows([]byte{rowState}, 1)
	return keeper.ValueOf([]byte{rowState}, rows), err
}

// keptRow is stateRow, unless rowDiffers is set.
func (e *entity) keptRow() []byte {
	if e.kept.all == nil {
		return nil
	}
	return versioned(e.kind.states.version, e.kept.all)
}

// isPresentVersion reports whether the row of a state needs no conversion.
func (k *kind) isPresentVersion(row []byte) bool {
	version, _, err := openVersioned(row)
	return err == nil && version == k.states.version
}

// etagOf returns the etag of a state's row, and "" for nil.
func etagOf(row []byte) string {
	if row == nil {
		return ""
	}
	return keeper.ETag(row)
}
