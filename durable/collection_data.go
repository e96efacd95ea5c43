package durable

import (
	"bytes"
	"errors"

	"github.com/droverhq/drover/internal/base/jsonscan"
	"github.com/droverhq/drover/internal/data/collection"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
)

// This file has an operator's reads and imports of entries.

// listEntries carries out a keeper.ListEntries.
func (o operator) listEntries(q keeper.EntryQuery) (reply keeper.DataReply, err error) {
	need, err := keyRange{Prefix: q.Prefix, After: q.After, Limit: q.Limit + 1}.need(q.Collection)
	if err != nil {
		return rejected("%s", err), nil
	} else if o.collections.catalog == nil {
		return reply, nil
	}
	items, more, err := o.entryStore().Read(need, keeper.MaxPageBytes)
	for _, item := range items[:min(len(items), q.Limit)] {
		reply.Entries = append(reply.Entries, keeper.Entry{Key: item.Key, Value: item.Value})
	}
	reply.More = more
	return reply, err
}

// importEntries carries out a keeper.ImportEntries. Each entry is treated as an import treats a state.
func (o operator) importEntries(r keeper.DataRequest, out *output) (reply keeper.DataReply, err error) {
	if err := o.checkCollections(); err != nil {
		return rejected("%s", err), nil
	} else if !o.hasStateRow() && !r.DryRun { // a dry run has not stored the state
		return rejected("the entity has no state: put the line with its state before those of its entries"), nil
	}
	var writes []contract.Write
	var changes []collection.Change
	reply.Outcomes, writes, err = o.planEntries(r)
	if err == nil {
		changes, err = o.entryStore().Prepare(collection.Latest(writes))
	}
	switch {
	case collection.IsLimit(err) && len(r.Entries) > 1:
		return keeper.DataReply{More: true}, nil
	case collection.IsLimit(err), errors.Is(err, errInvalidEntry):
		return rejected("%s", err), nil
	case err != nil:
		return reply, &unavailable{err}
	case r.DryRun || len(changes) == 0:
		return reply, nil
	}
	row, err := o.stateRow()
	if err != nil {
		return reply, err
	}
	o.history.supersede(o.present(), keeper.ByImport, false, out)
	o.noteRow(row) // it stays the present one
	o.noteEdit()
	o.applyEntries(changes, out)
	return reply, nil
}

var errInvalidEntry = errors.New("an entry has an invalid collection, key or value")

// planEntries returns the outcome of each entry of a request, and the writes.
func (o operator) planEntries(r keeper.DataRequest) (outcomes []keeper.Outcome, writes []contract.Write, err error) {
	view := collection.NewView(o.entryStore())
	for rest := r.Entries; len(rest) > 0; {
		name := rest[0].Collection
		var keys []string
		for i := 0; i < len(rest) && rest[i].Collection == name; i++ {
			keys = append(keys, rest[i].Key)
		}
		present, err := view.Get(name, keys)
		if err != nil {
			return nil, nil, err
		}
		for i, given := range rest[:len(keys)] {
			if !contract.IsCollectionName(name) || !contract.IsKey(given.Key) || !contract.IsState(given.Value) {
				return nil, nil, errInvalidEntry
			}
			outcome := outcomeOfEntry(given, present[i], r.Force)
			outcomes = append(outcomes, outcome)
			if outcome == keeper.Created || outcome == keeper.Replaced {
				writes = append(writes, contract.Write{Collection: name, Key: given.Key, Value: given.Value})
			}
		}
		rest = rest[len(keys):]
	}
	return outcomes, writes, nil
}

func outcomeOfEntry(given keeper.Entry, present []byte, force bool) keeper.Outcome {
	mayReplace := present != nil && (force || given.ETag == keeper.ETag(present))
	switch {
	case bytes.Equal(compact(given.Value), compact(present)),
		present != nil && !mayReplace && jsonscan.Hash(given.Value) == jsonscan.Hash(present):
		return keeper.Unchanged
	case string(given.Value) == "null" && given.ETag != keeper.ETag(given.Value): // tools write it for a missing value
		return keeper.Rejected
	case present == nil:
		return keeper.Created
	case mayReplace:
		return keeper.Replaced
	}
	return keeper.Conflict
}
