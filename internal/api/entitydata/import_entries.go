package entitydata

import (
	"context"
	"slices"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/datamodel/keeper"
)

// The entries in a batch are sent after its states, with one request for each entity. Those of an entity whose state
// was not imported are skipped, since they may belong to another entity with the same ID.

// entryBatch has the lines of entries that were not sent yet.
type entryBatch struct {
	groups []*entryGroup
	byID   map[string]*entryGroup
	keys   map[[3]string]bool // ID, collection and key
	bytes  int
}

// entryGroup has entries of one entity.
type entryGroup struct {
	id      string
	entries []keeper.Entry
	lines   []int
}

func (im *importer) addEntry(ctx context.Context, line int, id string, entry keeper.Entry) error {
	b, key := &im.entries, [3]string{id, entry.Collection, entry.Key}
	if b.keys[key] || len(b.keys) == stepItems || b.bytes >= stepBytes {
		if err := im.flush(ctx); err != nil {
			return err
		}
	}
	if b.keys == nil {
		b.keys, b.byID = map[[3]string]bool{}, map[string]*entryGroup{}
	}
	g := b.byID[id]
	if g == nil {
		g = &entryGroup{id: id}
		b.byID[id], b.groups = g, append(b.groups, g)
	}
	entry.Value = slices.Clone(entry.Value) // the reader reuses the line
	g.entries, g.lines = append(g.entries, entry), append(g.lines, line)
	b.keys[key], b.bytes = true, b.bytes+len(entry.Value)
	return nil
}

func (im *importer) flushEntries(ctx context.Context) error {
	var groups []*entryGroup
	for _, g := range im.entries.groups {
		if im.failed[g.id] {
			im.view.Skipped += len(g.lines)
		} else {
			groups = append(groups, g)
		}
	}
	im.entries = entryBatch{}
	return im.sendEntries(ctx, groups)
}

// sendEntries halves the groups that are too large for one record.
func (im *importer) sendEntries(ctx context.Context, groups []*entryGroup) error {
	for len(groups) > 0 {
		tasks := make([]*task, len(groups))
		for i, g := range groups {
			tasks[i] = bulkTask(g.id, keeper.DataRequest{
				Op: keeper.ImportEntries, DryRun: im.request.DryRun, Force: im.request.Overwrite, Entries: g.entries,
			})
		}
		if err := im.askAll(ctx, im.request.Type, tasks); err != nil {
			return err
		}
		var halves []*entryGroup
		for i, g := range groups {
			if half := len(g.lines) / 2; tasks[i].reply.More && half > 0 {
				halves = append(halves, &entryGroup{g.id, g.entries[:half], g.lines[:half]},
					&entryGroup{g.id, g.entries[half:], g.lines[half:]})
			} else {
				im.countEntries(g, tasks[i].reply)
			}
		}
		groups = halves
	}
	return nil
}

var entryFailures = map[keeper.Outcome]string{
	keeper.Conflict: "the entry has a different value, and the line does not have its etag; or the line has an " +
		"etag, and the entity was purged",
	keeper.Rejected: `"value" is null, which tools write for a missing value: give a value`,
}

// An entry leaves no trace of its deletion, and only the code that reads it knows its type.
const (
	entriesUnchecked = "entries of collections are not checked against the code"
	entriesCreated   = "lines with etags create missing entries: if they are an export of this type, entries that " +
		"were deleted since come back"
)

func (im *importer) countEntries(g *entryGroup, all keeper.DataReply) {
	for i, entry := range g.entries {
		reply := all
		if i < len(all.Outcomes) {
			reply.Outcome, reply.Detail = all.Outcomes[i], entryFailures[all.Outcomes[i]]
		}
		im.count(reply.Outcome)
		if reply.Outcome == keeper.Created || reply.Outcome == keeper.Replaced {
			im.view.Warn(entriesUnchecked)
		}
		if reply.Outcome == keeper.Created && entry.ETag != "" && !im.request.Overwrite {
			im.view.Warn(entriesCreated)
		}
		if reply.Detail != "" {
			im.noteFailure(spec.LineView{
				Line: g.lines[i], ChangeView: changeOf(g.id, reply), Collection: entry.Collection, Key: entry.Key,
			})
		}
	}
}
