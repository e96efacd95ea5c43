package entitydata

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/savedtext"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/export"
)

// batchBytes is the size from which the lines that were read are sent.
const batchBytes = 2 << 20

// Import implements httpapi.Data.
func (s Service) Import(ctx context.Context, r spec.ImportRequest, from io.Reader) (spec.ImportView, error) {
	if err := s.Cluster.CheckData(r.Type); err != nil {
		return spec.ImportView{}, err
	}
	im := &importer{Service: s, request: r, ids: map[string]bool{}, failed: map[string]bool{}}
	im.view.Failures = []spec.LineView{}
	var ends export.Ends
	last := 0
	for line, err := range savedtext.Lines(from, export.MaxLine) {
		if err != nil {
			return im.view, unreadBody(line.Number, err)
		}
		line.Text = ends.Take(line.Number, line.Text)
		last = line.Number
		if err := im.add(ctx, line); err != nil {
			return im.view, err
		}
	}
	if cut := ends.Err(); cut != nil { // the missing line is rejected like a bad one
		if err := im.add(ctx, savedtext.Line{Number: last + 1, Err: cut}); err != nil {
			return im.view, err
		}
	}
	err := im.flush(ctx)
	return im.view, err
}

func unreadBody(line int, err error) error {
	if _, explained := errors.AsType[*problem.Error](err); explained {
		return err
	}
	return &problem.Error{
		Kind:   problem.BadRequest,
		Detail: fmt.Sprintf("the body breaks off in line %d: %v", line, err),
		Hint:   "send it again: lines that were imported are skipped",
	}
}

// importer collects lines into batches. A batch has no ID twice, so that retries cannot reorder an entity's lines.
type importer struct {
	Service
	request spec.ImportRequest
	view    spec.ImportView

	tasks []*task        // those of bad lines are done from the start
	lines []importedLine // of tasks
	ids   map[string]bool
	bytes int

	entries entryBatch
	failed  map[string]bool // the IDs whose latest state was not imported
}

type importedLine struct {
	number   int
	hasState bool
}

func (im *importer) add(ctx context.Context, line savedtext.Line) error {
	l, err := parseLine(line)
	if l.Entry != nil {
		return im.addEntry(ctx, line.Number, l.ID, *l.Entry)
	}
	id := l.ID
	if im.entries.byID[id] != nil {
		if err := im.flush(ctx); err != nil {
			return err
		}
	}
	if im.failed[id] && l.FollowsState() {
		im.view.Skipped++
		return nil
	}
	var steps []keeper.DataRequest
	if err == nil {
		steps, err = im.stepsOf(l)
	}
	k := &task{id: id}
	switch {
	case err != nil:
		k.reply, k.done = keeper.DataReply{Outcome: keeper.Rejected, Detail: err.Error()}, true
	case len(steps) == 0:
		return nil
	case len(steps) == 1:
		k = bulkTask(id, steps[0])
	}
	if im.ids[k.id] && !k.done || len(im.tasks) == window || im.bytes >= batchBytes {
		if err := im.flush(ctx); err != nil {
			return err
		}
	}
	if len(steps) > 1 {
		if k.reply, err = im.runSteps(ctx, id, steps); err != nil {
			return err
		}
		k.done = true
	}
	hasState := l.State != nil || l.Stored != nil
	im.tasks, im.lines = append(im.tasks, k), append(im.lines, importedLine{line.Number, hasState})
	im.ids[k.id], im.bytes = true, im.bytes+len(k.payload)
	return nil
}

func parseLine(line savedtext.Line) (export.Line, error) {
	if line.Err != nil {
		return export.Line{}, line.Err
	}
	return export.Parse(line.Text)
}

func (im *importer) flush(ctx context.Context) error {
	pending := slices.DeleteFunc(slices.Clone(im.tasks), func(k *task) bool { return k.done })
	if err := im.askAll(ctx, im.request.Type, pending); err != nil {
		return err
	}
	for i, k := range im.tasks {
		if k.reply.Outcome != keeper.Unchanged || im.lines[i].hasState {
			im.count(k.reply.Outcome)
		}
		im.view.LogEntries += k.reply.LogEntries
		im.view.Alarms += k.reply.Alarms
		im.view.Warn(k.reply.Warning)
		if k.reply.Detail != "" {
			im.failed[k.id] = true
			im.noteFailure(spec.LineView{Line: im.lines[i].number, ChangeView: changeOf(k.id, k.reply)})
		} else if im.lines[i].hasState {
			delete(im.failed, k.id)
		}
	}
	clear(im.ids)
	im.tasks, im.lines, im.bytes = im.tasks[:0], im.lines[:0], 0
	return im.flushEntries(ctx)
}

func (im *importer) count(o keeper.Outcome) {
	switch v := &im.view; o {
	case keeper.Created:
		v.Created++
	case keeper.Replaced:
		v.Replaced++
	case keeper.Unchanged:
		v.Unchanged++
	case keeper.Conflict:
		v.Conflicts++
	default:
		v.Rejected++
	}
}

func (im *importer) noteFailure(f spec.LineView) {
	if len(im.view.Failures) < spec.MaxImportFailures {
		im.view.Failures = append(im.view.Failures, f)
	}
}
