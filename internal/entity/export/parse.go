package export

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"

	"github.com/droverhq/drover/internal/base/savedtext"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/jsonscan"
	"github.com/droverhq/drover/internal/encoding/jsonvalue"
	"github.com/droverhq/drover/sharding"
)

// MaxLine is the size of the longest line that is imported.
const MaxLine = 32 << 20

// Line is what an import takes from a line. State and Stored are both nil if it only has a log, alarms or an earlier
// state.
type Line struct {
	ID      string
	Version int // 0: not given
	State   []byte
	Stored  []byte
	ETag    string
	Log     []byte // for ParseLog
	Alarms  []byte // for ParseAlarms
	// CopyOfVersion is "beforeVersion", if the state equals "before" and the line has another version.
	CopyOfVersion int
	// Entry is set if the line has an entry of a collection, and then nothing else. Its value is a slice of the line.
	Entry *keeper.Entry
}

// FollowsState reports whether the line has only what an export writes after the line with an entity's state.
func (l Line) FollowsState() bool {
	return l.Entry != nil || l.Alarms != nil && l.State == nil && l.Stored == nil && l.Log == nil
}

// keys are those that a line may have. Any other is an error, so that a misspelt one is noticed.
var keys = [...]string{
	"id", "escapedId", "version", "state", "etag", "stored", "log", "unreadable", "before", "beforeVersion", "alarms",
	"collection", "key", "value",
}

// Parse reads a line in UTF-8. After an error, ID is set if it can be read, unless the line is that of an entry.
// State is a slice of it. A null counts as an absent key, since SQL tools write that.
func Parse(text []byte) (l Line, err error) {
	values, err := members(text)
	if err == nil {
		l, err = lineOf(values)
	}
	if err == nil {
		return l, nil
	}
	l = Line{}
	dropNulls(values[:])
	if id, invalid := parseID(values[0], values[1]); invalid == nil && values[11] == nil && values[12] == nil {
		l.ID = id
	}
	return l, err
}

func lineOf(values [len(keys)][]byte) (l Line, err error) {
	l.State = values[3]
	hasState, before, value := values[3] != nil, values[8], values[13]
	dropNulls(values[:])
	id, escaped, version, state, etag, stored := values[0], values[1], values[2], values[3], values[4], values[5]
	l.Log, l.Alarms = values[6], values[10]
	if l.ID, err = parseID(id, escaped); err != nil {
		return l, err
	}
	if version != nil {
		if l.Version, err = jsonvalue.Decode[int](version); err != nil || l.Version < 1 ||
			l.Version > contract.MaxVersion {
			return l, fmt.Errorf(`"version" is %.40s: want a whole number from 1`, version)
		}
	}
	if l.ETag, err = parseString("etag", etag); err != nil {
		return l, err
	}
	if l.Stored, err = parseStored(stored); err != nil {
		return l, err
	}
	if name, key := values[11], values[12]; name != nil || key != nil || values[13] != nil {
		l.State = nil
		l.Entry, err = parseEntry(name, key, value, l.ETag)
		if err == nil && len(state)+len(stored)+len(l.Log)+len(l.Alarms) > 0 {
			err = errors.New("the line of an entry has a state, a log or alarms: put those on a line of their own")
		}
		return l, err
	}
	if state == nil && (etag == nil || stored != nil) { // the entity checks that null is the state with that etag
		l.State = nil
	}
	earlier, _ := jsonvalue.Decode[int](values[9]) // 0 if it is absent
	if l.Version != 0 && earlier != l.Version && state != nil && before != nil &&
		jsonscan.Hash(state) == jsonscan.Hash(before) {
		l.CopyOfVersion = earlier
	}
	switch {
	case l.State != nil, l.Stored != nil, l.Log != nil, l.Alarms != nil, before != nil && string(before) != "null":
		return l, nil
	case hasState:
		return l, errors.New(`"state" is null: give a state, or remove the entity with drover entity delete`)
	}
	return l, errors.New(`the line has no "state"`)
}

func dropNulls(values [][]byte) {
	for i, v := range values {
		if string(v) == "null" {
			values[i] = nil
		}
	}
}

// members returns the values of an object, in the order of keys.
func members(text []byte) (values [len(keys)][]byte, err error) {
	s := jsonscan.New(text)
	isObject := s.Peek() == '{'
	for more := isObject && s.Open(); more; more = s.Next('}') {
		quoted, value := s.Key(), s.Skip()
		if len(quoted) == 0 || len(value) == 0 {
			break
		}
		key, i := jsonscan.Unquote(quoted), 0
		for i < len(keys) && keys[i] != string(key) {
			i++
		}
		switch {
		case i == len(keys):
			err = cmp.Or(err, fmt.Errorf(`unknown key %.40q: put the entity's data under "state"`, key))
		case values[i] != nil:
			err = cmp.Or(err, fmt.Errorf("duplicate key %q", key))
		default:
			values[i] = value
		}
	}
	if isObject && s.Done() {
		return values, err
	}
	const want = `want one object per line, such as {"id":"a","state":{}}`
	if odd, ok := errors.AsType[*savedtext.Error](savedtext.OddJSON(text)); ok {
		return values, fmt.Errorf("invalid JSON in column %d: %s", odd.Column, odd.Message)
	} else if err := json.Unmarshal(text, new(json.RawMessage)); err != nil {
		return values, fmt.Errorf("invalid JSON (%w): %s", err, want)
	}
	return values, errors.New(want)
}

// parseID also accepts an integer, which stands for its digits.
func parseID(plain, escaped []byte) (id string, err error) {
	switch {
	case escaped != nil:
		if id, err = parseString("escapedId", escaped); err == nil {
			id, err = url.PathUnescape(id)
		}
	case plain == nil:
		err = errors.New(`the line has no "id"`)
	case isInteger(plain):
		id = string(plain)
	default:
		id, err = parseString("id", plain)
	}
	if err != nil {
		return "", err
	}
	return id, sharding.CheckEntityID(id)
}

func isInteger(value []byte) bool { return len(bytes.Trim(value, "-0123456789")) == 0 }

func parseString(key string, value []byte) (text string, err error) {
	switch {
	case value == nil:
		return "", nil
	case value[0] != '"':
		return "", fmt.Errorf("%q is %.40s: want a string", key, value)
	case bytes.IndexByte(value, '\\') < 0:
		return string(value[1 : len(value)-1]), nil
	}
	if text, err = jsonvalue.Decode[string](value); err != nil { // it refuses half a surrogate pair
		return "", fmt.Errorf("%q: %w", key, err)
	}
	return text, nil
}

func parseStored(value []byte) ([]byte, error) {
	text, err := parseString("stored", value)
	if err != nil || value == nil {
		return nil, err
	}
	stored, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(stored) == 0 {
		return nil, errors.New(`"stored" is not base64: leave it as it was exported, or remove it`)
	}
	return stored, nil
}
