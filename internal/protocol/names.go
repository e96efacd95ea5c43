package protocol

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/sharding"
)

// KindEditNames is the kind of EditNames.
const KindEditNames Kind = 79

// The causes that only named types have.
const (
	CauseEdited Cause = "edited" // an EditNames has stopped the shard
	CausePut    Cause = "put"    // an EditNames has left the shard in need of an owner
	CauseRoom   Cause = "room"   // another name needs its place, and may run on fewer workers
)

// The limits of a named type. Apply checks them, so a change needs a cluster version.
const (
	MaxShardName = 253      // bytes
	MaxShardData = 4 << 10  // bytes of compact JSON
	MaxNameBytes = 16 << 20 // of all names of a type, with their data and loads
	MaxSelectors = 64       // distinct ones in a type
	MaxEditNames = 10_000   // in the lists of one edit
	MaxEditBytes = 1 << 20  // of the names, data, selectors and loads of one edit
)

// NamedShard is an item of a named type's list.
type NamedShard struct {
	Name    string `cbor:"0,keyasint"`
	Data    []byte `cbor:"1,keyasint,omitempty"` // JSON; empty stands for null
	Require string `cbor:"2,keyasint,omitempty"` // a selector; empty permits every worker

	Load DeclaredLoad `cbor:"3,keyasint,omitempty" since:"15"`
}

// NameFields is a set of the fields of a NamedShard. A further field needs a constant, and its place in Copy, Equal and
// ListedSize or Size.
type NameFields uint8

// The fields that a put may keep.
const (
	NameData NameFields = 1 << iota
	NameRequire
	NameLoad
)

// Copy takes some fields from another item.
func (n *NamedShard) Copy(fields NameFields, from NamedShard) {
	if fields&NameData != 0 {
		n.Data = from.Data
	}
	if fields&NameRequire != 0 {
		n.Require = from.Require
	}
	if fields&NameLoad != 0 {
		n.Load = from.Load
	}
}

// Equal reports whether two normalized items are the same.
func (n NamedShard) Equal(other NamedShard) bool {
	return n.Name == other.Name && n.Require == other.Require && bytes.Equal(n.Data, other.Data) &&
		slices.Equal(n.Load, other.Load)
}

// ListedSize returns what the item counts towards MaxNameBytes.
func (n NamedShard) ListedSize() int { return len(n.Name) + len(n.Data) + n.Load.size() }

// Size returns what the item counts towards MaxEditBytes.
func (n NamedShard) Size() int { return n.ListedSize() + len(n.Require) }

// EditNames changes the list of a named type, wholly or not at all. A name may be either put or deleted, and then
// either paused or resumed. A put keeps a pause, and the deletion of an unknown name does nothing.
type EditNames struct {
	Type   sharding.TypeName `cbor:"0,keyasint"`
	Put    []NamedShard      `cbor:"1,keyasint,omitempty"`
	Delete []string          `cbor:"2,keyasint,omitempty"`
	Pause  []string          `cbor:"3,keyasint,omitempty"`
	Resume []string          `cbor:"4,keyasint,omitempty"`
	// Measured comes from a backup. It is stored in the same entry, so that no name is placed without its figures.
	Measured []MeasuredName `cbor:"5,keyasint,omitempty" since:"15"`
}

// Names returns the names of all lists.
func (e *EditNames) Names() []string {
	names := slices.Concat(e.Delete, e.Pause, e.Resume)
	for _, put := range e.Put {
		names = append(names, put.Name)
	}
	return names
}

// Size returns what the edit counts towards MaxEditBytes.
func (e *EditNames) Size() (size int) {
	for _, name := range slices.Concat(e.Delete, e.Pause, e.Resume) {
		size += len(name)
	}
	for _, put := range e.Put {
		size += put.Size()
	}
	return size
}

// EditOptions is what a request has beside its EditNames. The leader resolves it, so it is never in the log.
type EditOptions struct {
	// Keep has the fields that the put of a name leaves as they are.
	Keep map[string]NameFields `cbor:"0,keyasint,omitempty"`
	// Revision, unless it is empty, must be that of the names that begin with Prefix.
	Revision string `cbor:"1,keyasint,omitempty"`
	Prefix   string `cbor:"2,keyasint,omitempty"`
	// Restored says that the puts come from a backup, so their loads may have metrics that the type lacks.
	Restored bool `cbor:"3,keyasint,omitempty"`
}

// CheckShardName says what is wrong with a name. Apply must not call it, because Go's Unicode tables change.
func CheckShardName(name string) error {
	hidden := func(r rune) bool { return !unicode.IsGraphic(r) && !unicode.Is(unicode.Join_Control, r) }
	switch {
	case name == "" || len(name) > MaxShardName:
		return fmt.Errorf("the name %.40q has %d bytes: want 1 to %d", name, len(name), MaxShardName)
	case !utf8.ValidString(name) || strings.ContainsFunc(name, hidden):
		return fmt.Errorf("the name %.64q has a character that is not printable: remove it", name)
	case strings.TrimSpace(name) != name:
		return fmt.Errorf("the name %.64q begins or ends with a space: remove it", name)
	}
	return nil
}

// Normalize checks an item, and gives its data and its selector one spelling, so that equal items have equal bytes.
// Objects get sorted keys, and numbers keep their digits.
func (n *NamedShard) Normalize() error {
	if err := CheckShardName(n.Name); err != nil {
		return err
	}
	data, err := normalizeData(n.Data)
	if err != nil {
		return fmt.Errorf("the data of %q %w", n.Name, err)
	}
	parsed, err := ParseNameRule(n.Require)
	if err != nil {
		return fmt.Errorf("the rule of %q: %w", n.Name, err)
	}
	n.Data, n.Require = data, parsed.String()
	return nil
}

func normalizeData(data []byte) ([]byte, error) {
	if len(data) == 0 {
		return nil, nil
	}
	var compact bytes.Buffer
	err := json.Compact(&compact, data)
	if err != nil || !utf8.Valid(data) {
		return nil, errors.New(`is not JSON in UTF-8: write it like {"url":"https://example.com"}`)
	}
	if compact.Len() > maxEscapedBytes*MaxShardData { // decoding would take many times as much memory
		return nil, errLargeData(compact.Len())
	}
	var value any
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	err = decoder.Decode(&value)
	if err != nil || value == nil {
		return nil, err
	}
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	err = encoder.Encode(value)
	data = bytes.TrimSpace(out.Bytes())
	if len(data) > MaxShardData {
		return nil, errLargeData(len(data))
	}
	return data, err
}

// maxEscapedBytes is how long the escape of one byte can be in JSON.
const maxEscapedBytes = len(`\u0000`)

func errLargeData(size int) error {
	return fmt.Errorf("has %d bytes, and the limit is %d: store it elsewhere, and pass its key", size, MaxShardData)
}

// ParseNameRule parses the Require of an item.
func ParseNameRule(text string) (selector.Selector, error) {
	parsed, err := selector.ParseRequire(text)
	if least, _ := parsed.Count(); least > 0 {
		return nil, errors.New("atleast counts replicas, which workers do not have: leave it out")
	}
	return parsed, err
}
