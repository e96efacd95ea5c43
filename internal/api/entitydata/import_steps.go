package entitydata

import (
	"cmp"
	"context"
	"fmt"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/jsonscan"
	"github.com/droverhq/drover/internal/entity/export"
)

// A request takes up to so many log entries and alarms, or a single one that is larger. That keeps it within the
// limits of a message and of a record.
const (
	stepItems = 1000
	stepBytes = 1 << 20
)

// stepsOf returns the requests that import a line: first its state, then its log, and last its alarms, so that none of
// them runs on an incomplete entity. Most lines need one request, and those with nothing to import need none.
func (im *importer) stepsOf(l export.Line) (steps []keeper.DataRequest, err error) {
	log, alarms, err := im.partsOf(l)
	if err != nil {
		return nil, err
	}
	blank := keeper.DataRequest{Op: keeper.ImportParts, DryRun: im.request.DryRun, Force: im.request.Overwrite}
	size, items := 0, 0 // of the last step
	if l.State != nil || l.Stored != nil {
		r := blank
		r.Op, r.Version, r.ETag = keeper.Import, cmp.Or(l.Version, im.request.Version), fmt.Sprintf("%.40s", l.ETag)
		r.State, r.Stored, r.CopyOfVersion = l.State, l.Stored, l.CopyOfVersion
		if l.State != nil && l.Stored != nil && len(l.State)+len(l.Stored) > maxState {
			r.State, r.StateHash = nil, jsonscan.Hash(l.State)
		}
		if size = len(r.State) + len(r.Stored); size > maxState {
			return nil, errTooLarge
		}
		steps = append(steps, r)
	}
	stepFor := func(bytes int) *keeper.DataRequest {
		if len(steps) == 0 || items == stepItems || size+bytes > stepBytes {
			steps, size, items = append(steps, blank), 0, 0
		}
		size, items = size+bytes, items+1
		r := &steps[len(steps)-1]
		r.Op = keeper.ImportParts
		return r
	}
	for i, value := range log.Values {
		r := stepFor(len(value))
		if r.Log == nil {
			r.LogStart, r.LogTrimmed, r.LogOf = log.Start+uint64(i), log.Trimmed && i == 0, log.StateHash
		}
		r.Log = append(r.Log, value)
	}
	for _, a := range alarms {
		bytes := len(a.Name) + len(a.Message) + len(a.Stored)
		if bytes > maxState {
			return nil, fmt.Errorf("the alarm %.200q has more than %d bytes", a.Name, maxState)
		}
		r := stepFor(bytes)
		r.Alarms = append(r.Alarms, a)
	}
	return steps, nil
}

// partsOf returns the log and the alarms of a line if they are to be imported, and otherwise counts them.
func (im *importer) partsOf(l export.Line) (log export.Log, alarms []keeper.Alarm, err error) {
	if im.request.Log {
		log, err = export.ParseLog(l.Log)
	} else {
		im.view.IgnoredLogEntries += export.Length(l.Log)
	}
	if !im.request.Alarms {
		im.view.IgnoredAlarms += export.Length(l.Alarms)
	} else if err == nil {
		alarms, err = export.ParseAlarms(l.Alarms)
	}
	return log, alarms, err
}

// runSteps sends the requests of a line one after the other, until one is refused. It returns their combined reply.
func (im *importer) runSteps(ctx context.Context, id string, steps []keeper.DataRequest) (keeper.DataReply, error) {
	var total keeper.DataReply
	var etag string // of the state after the first step
	for i, r := range steps {
		// The rest of a line belongs to the state that its first step has stored or found.
		r.Force = r.Force || total.Outcome == keeper.Created || total.Outcome == keeper.Replaced
		r.ETag = cmp.Or(etag, r.ETag)
		k := bulkTask(id, r)
		if err := im.askAll(ctx, im.request.Type, []*task{k}); err != nil {
			return total, err
		}
		total.LogEntries, total.Alarms = total.LogEntries+k.reply.LogEntries, total.Alarms+k.reply.Alarms
		if i == 0 || k.reply.Detail != "" {
			total.Outcome, total.Detail, etag = k.reply.Outcome, k.reply.Detail, k.reply.ETag
			total.Reason, total.Warning = k.reply.Reason, k.reply.Warning
		}
		if total.Detail == "" {
			continue
		}
		if i > 0 && !r.DryRun {
			total.Detail += "; the parts of the line before that were imported"
		}
		break
	}
	return total, nil
}
