package contract

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
)

// Limits of an entity's log.
const (
	MaxEntry     = 1 << 20   // bytes of an entry's value
	MaxAppends   = 10_000    // entries of one turn
	MaxEffectLog = 4 << 20   // bytes of the entries that an effect gets, as AppendEntry writes them
	MaxPosition  = 1<<53 - 1 // the largest integer that every JSON parser reads exactly
)

// Entry is an entry of a log. Its value is JSON on one line.
type Entry struct {
	Position uint64          `json:"position" cbor:"0,keyasint"`
	Value    json.RawMessage `json:"value"    cbor:"1,keyasint" schema:"any"`
}

// Size is an upper bound on the bytes of the entry in a JSON array.
func (e Entry) Size() int { return len(e.Value) + 40 }

// LogRange asks for the entries after a position, up to the last one of the turn that asks.
type LogRange struct {
	After uint64 `json:"after"`
}

// LogTooLarge returns the answer to an effect that has asked for more than MaxEffectLog.
func LogTooLarge(after uint64) *Refusal {
	return &Refusal{"too-large", fmt.Sprintf("the log after position %d has more than the 4 MiB that an effect can "+
		"get: ask for the entries after a later position", after)}
}

// CheckEffectSize returns the answer to an effect whose entries make its request too large, and otherwise nil.
func CheckEffectSize(request []byte, entries []Entry) *Refusal {
	if len(entries) == 0 || len(request) <= MaxBody {
		return nil
	}
	return &Refusal{"too-large", "the effect's message and its entries of the log have more than the 8 MiB of a " +
		"request: shorten the message, or ask for the entries after a later position"}
}

// AppendEntry appends an entry as JSON.
func AppendEntry(b []byte, e Entry) []byte {
	b = strconv.AppendUint(append(b, `{"position":`...), e.Position, 10)
	return append(append(append(b, `,"value":`...), e.Value...), '}')
}

// AppendEntries appends entries as a JSON array.
func AppendEntries(b []byte, entries []Entry) []byte {
	b = append(b, '[')
	for i, e := range entries {
		if i > 0 {
			b = append(b, ',')
		}
		b = AppendEntry(b, e)
	}
	return append(b, ']')
}

// AddLog adds entries, if there are any, to the request for an effect.
func AddLog(b []byte, entries []Entry) []byte {
	if len(entries) == 0 {
		return b
	}
	return append(AppendEntries(append(b[:len(b)-1], `,"log":`...), entries), '}')
}

type logKey struct{}

// WithLog returns the context of an attempt that has asked for entries. They are read only once the attempt has a slot,
// so that attempts which wait hold no memory.
func WithLog(ctx context.Context, read func(context.Context) ([]Entry, error)) context.Context {
	return context.WithValue(ctx, logKey{}, read)
}

// LogOf reads the entries that an attempt has asked for, if any.
func LogOf(ctx context.Context) ([]Entry, error) {
	if read, ok := ctx.Value(logKey{}).(func(context.Context) ([]Entry, error)); ok {
		return read(ctx)
	}
	return nil, nil
}
