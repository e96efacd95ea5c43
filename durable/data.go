package durable

import (
	"fmt"
	"strings"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

var errDataInactive = fmt.Errorf("%w: the entity's owner has not activated cluster version 9", sharding.ErrUnavailable)

// serveData answers a keeper.DataRequest. An operation returns an error only if it has changed nothing, and may succeed
// later.
func (o operator) serveData(in *sharding.Incoming, out *output) {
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
	case !o.host.Supports(keeper.DataOps):
		err = errDataInactive
	case r.Op == keeper.Purge:
		reply, err = o.purge(r, out)
	case o.damage != nil:
		reply = rejected("%s", unreadable(in.Context, o.damage.err))
	case r.Op == keeper.History:
		reply, err = o.listPast(r.Number)
	case o.reverting() != nil && (r.Op != keeper.Revert || o.HasTask()): // one that has failed can be undone
		err = o.reverting()
	case r.Op == keeper.Put, r.Op == keeper.Import:
		reply, err = o.put(in.Context, r, out)
	case r.Op == keeper.ImportParts:
		reply, err = o.importParts(in.Context, r, out)
	case r.Op == keeper.ImportEntries:
		reply, err = o.importEntries(r, out)
	case r.Op == keeper.ListEntries:
		reply, err = o.listEntries(r.Query)
	case r.Op == keeper.Revert:
		reply, err = o.revert(in.Context, r, out)
	default:
		reply = rejected("%s operation %d: upgrade it", keeper.OlderOwner, r.Op)
	}
	if err != nil {
		out.Err, out.Unbegun = err, true
		return
	}
	if reply.ETag != "" && r.Op == keeper.Put {
		reply.ETag = withEntries(reply.ETag, o.collections.catalog.Mark().Sum)
	}
	out.Reply = keeper.EncodeData(keeper.FormatData, reply)
}

func rejected(format string, args ...any) keeper.DataReply {
	return leftAlone(keeper.Rejected, format, args...)
}

func leftAlone(o keeper.Outcome, format string, args ...any) keeper.DataReply {
	return keeper.DataReply{Outcome: o, Detail: errorText(fmt.Errorf(format, args...))}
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
