package scenario

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/datamodel/contract"
)

// entryLog is the log of an entity.
type entryLog struct {
	entries []contract.Entry
	last    uint64
}

// apply stores what an outcome does to the log.
func (l *entryLog) apply(o *contract.Outcome) {
	for _, value := range o.Append {
		l.last++
		l.entries = append(l.entries, contract.Entry{Position: l.last, Value: value})
	}
	for len(l.entries) > 0 && (o.Delete || l.entries[0].Position <= o.Trim) {
		l.entries = l.entries[1:]
	}
}

// forEffect returns the entries that an effect gets whose turn has ended with the position last, or else its answer.
func (l *entryLog) forEffect(r *contract.LogRange, last uint64) (entries []contract.Entry, _ *contract.Refusal) {
	size := 0
	for _, e := range l.entries {
		if r == nil || e.Position <= r.After || e.Position > last {
			continue
		}
		if size += e.Size(); size > contract.MaxEffectLog {
			return nil, contract.LogTooLarge(r.After)
		}
		entries = append(entries, e)
	}
	return entries, nil
}

func checkAppends(o *contract.Outcome) error {
	if len(o.Append) > contract.MaxAppends {
		return fmt.Errorf("the turn appends %d entries, and a node takes at most %d: use several commands",
			len(o.Append), contract.MaxAppends)
	}
	if slices.ContainsFunc(o.Append, func(v json.RawMessage) bool { return len(v) > contract.MaxEntry }) {
		return errors.New("an entry of the log has more than the 1 MiB that a node keeps: split it")
	}
	return nil
}
