// Package evolve lets older and newer releases of a user's program share stored data. It works on bytes and Go types,
// and knows no entity.
//
//   - An incompatible change of a type raises its version. A [Chain] upgrades older values, and rejects newer ones.
//   - An added field needs no version. An older program preserves it, or fails the write: see [Merge] and [MergeJSON].
//   - A [Schema] keeps an older program from taking a snapshot over events that set such a field.
//   - [CheckRenamed] stops a queued message whose renamed field would be read as zero.
package evolve

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/sharding"
)

// ErrNewerVersion is wrapped by the error for a value whose version is above the program's.
var ErrNewerVersion = errors.New("run the newer program")

// Chain upgrades a stored state or event from any older version of its type to the current one.
type Chain struct {
	Subject    string          // names the state or the event in errors
	AddedBy    string          // the function of package durable that adds an upgrade, for errors
	Version    int             // the current one
	MinVersion int             // the oldest one that it reads; 0: 1
	Type       reflect.Type    // of the current version
	Upgrades   map[int]Upgrade // by the version that they read
}

// Upgrade makes a value of the next version out of an encoded one.
type Upgrade struct {
	From, to reflect.Type
	convert  func([]byte) ([]byte, error)
	FromJSON func([]byte) (old any, err error)
}

// AddUpgrade registers the conversion from a version to the next one.
func AddUpgrade[Old, Next any](c *Chain, version int, do func(Old) Next) error {
	if _, twice := c.Upgrades[version]; twice {
		return fmt.Errorf("%s(%d) of %s is there twice", c.AddedBy, version, c.Subject)
	}
	if c.Upgrades == nil {
		c.Upgrades = map[int]Upgrade{}
	}
	c.Upgrades[version] = Upgrade{
		From:     reflect.TypeFor[Old](),
		to:       reflect.TypeFor[Next](),
		FromJSON: wire.DecodeJSON[Old],
		convert: func(b []byte) ([]byte, error) {
			old, _, err := Read[Old](b)
			if err != nil {
				return nil, err
			}
			b, err = wire.EncodeValue(new(do(old)), codec.Stored)
			if err != nil {
				return nil, fmt.Errorf("the result of durable.%s cannot be stored: %w", c.AddedBy, err)
			}
			return b, nil
		},
	}
	return nil
}

// Oldest returns the oldest version that the chain reads.
func (c *Chain) Oldest() int { return max(c.MinVersion, 1) }

// Check returns an error unless the upgrades lead from the oldest version to the current one, with matching types.
func (c *Chain) Check() error {
	if c.MinVersion > c.Version {
		return fmt.Errorf("MinVersion is %d, and must not be above Version, which is %d", c.MinVersion, c.Version)
	}
	next := c.Type
	for v := c.Version - 1; v >= c.Oldest(); v-- {
		u, there := c.Upgrades[v]
		switch {
		case !there:
			return fmt.Errorf("%s has version %d, but no conversion from version %d to version %d: add "+
				"durable.%s", c.Subject, c.Version, v, v+1, c.AddedBy)
		case u.to != next:
			return fmt.Errorf("%s(%d) of %s gives a %s, and version %d is a %s", c.AddedBy, v, c.Subject, u.to, v+1,
				next)
		}
		next = u.From
	}
	for v := range c.Upgrades { // unordered: any one will do
		if v < 1 || v >= c.Version {
			return fmt.Errorf("%s(%d) of %s must name an older version: the current one is %d", c.AddedBy, v, c.Subject,
				c.Version)
		}
		if v < c.Oldest() {
			return fmt.Errorf("%s(%d) of %s is below MinVersion: remove it", c.AddedBy, v, c.Subject)
		}
	}
	return nil
}

// Upgrade converts an encoded value from a version to the current one.
func (c *Chain) Upgrade(version int, b []byte) (_ []byte, err error) {
	if version > c.Version {
		return nil, fmt.Errorf("it has version %d, and this program knows versions up to %d: %w",
			version, c.Version, ErrNewerVersion)
	}
	if version < c.Oldest() {
		return nil, fmt.Errorf("it has version %d, and this program knows versions from %d on: lower MinVersion, and "+
			"add durable.%s", version, c.Oldest(), c.AddedBy)
	}
	for ; version < c.Version; version++ {
		b, err = c.Upgrades[version].convert(b)
		if err != nil {
			return nil, fmt.Errorf("from version %d: %w", version, err)
		}
	}
	return b, nil
}

// Decode reads the value of a state's row, of any known version. It returns a pointer to the state.
func (c *Chain) Decode(row []byte) (any, Image, error) {
	version, b, err := rows.ParseVersioned(row)
	if err != nil {
		return nil, Image{}, err
	}
	b, err = c.Upgrade(version, b)
	if err != nil {
		return nil, Image{}, err
	}
	s, whole, err := ReadAs(c.Type, b)
	if err != nil {
		return nil, Image{}, fmt.Errorf("%w: if its type has changed, raise Options.Version and add durable.From, or "+
			"run the program that wrote it", err)
	}
	known := b
	if !whole {
		known, err = wire.EncodeValue(s, codec.Unchecked)
	}
	return s, Image{Stored: b, Known: known}, err
}

// A newer program's Apply may set fields that an older program's state lacks. Until the next snapshot, those fields
// exist only in the events. So the first event that a program emits after a snapshot carries the schema of its state,
// and a program takes no snapshot over events whose schema it does not cover. It keeps appending events instead, and
// the newer program replays them all when it returns.

// Schema is the version of a state's type (uvarint), followed by a hash of each of its fields in ascending order.
type Schema []byte

const fieldHashSize = 4

// SchemaOf returns the schema of a type at a version.
func SchemaOf(version int, t *codec.Type) Schema {
	var hashes []uint32
	for _, path := range t.FieldPaths() {
		hashes = append(hashes, uint32(xxhash.Sum64String(path)))
	}
	slices.Sort(hashes)
	s := rows.Versioned(version, nil)
	for _, h := range slices.Compact(hashes) {
		s = binary.BigEndian.AppendUint32(s, h)
	}
	return s
}

// Covers reports whether s has a higher version than other, or the same version and all of its fields.
func (s Schema) Covers(other Schema) bool {
	version, mine, _ := rows.ParseVersioned(s)
	otherVersion, wanted, err := rows.ParseVersioned(other)
	if err != nil || version != otherVersion {
		return err == nil && version > otherVersion
	}
	for h := range slices.Chunk(mine, fieldHashSize) {
		if len(wanted) >= fieldHashSize && slices.Equal(h, wanted[:fieldHashSize]) {
			wanted = wanted[fieldHashSize:]
		}
	}
	return len(wanted) == 0
}

// Queued work outlives the program that wrote its message. A field that was added or removed since is ignored, but one
// that was renamed would silently arrive as zero. So the work is parked if one struct in its message both has data in
// an unknown field, and lacks a field that this program always writes.

// CheckRenamed returns an error if the payload of queued work may have a renamed field.
func CheckRenamed[M any](payload []byte) error {
	if len(payload) < 2 || sharding.Format(payload[0]) != sharding.FormatCodec {
		return nil
	}
	t, body := codec.For[M](), payload[1:]
	if major := body[0] & wire.MajorMask; major != codec.MajorMap && major != codec.MajorList {
		return nil
	}
	if _, unknown := errors.AsType[*cbor.UnknownFieldError](t.DecodeKnown(body, new(M))); !unknown {
		return nil
	}
	if from, to := findRenamed(t, body); to != "" {
		return fmt.Errorf("the message has the unknown field %[1]s and lacks the field %[2]s: if it was renamed, tag "+
			"%[2]s with `cbor:%[1]q`; otherwise run the program that wrote it, or skip the work", from, to)
	}
	return nil
}

// Renamed returns an unknown field with data, and a missing one of the same struct, if Stored has such a pair. t is its
// type. It costs nothing unless Stored has unknown fields.
func (i Image) Renamed(t reflect.Type) (from, to string) {
	if bytes.Equal(i.Stored, i.Known) {
		return "", ""
	}
	return findRenamed(codec.Of(t), i.Stored)
}

func findRenamed(t *codec.Type, encoded []byte) (from, to string) {
	if t == nil {
		return "", ""
	}
	v := parse(encoded)
	for _, p := range v.parts {
		member, _ := t.Member(p.key)
		if member == nil && p.key != nil && !isEmptyItem(p.value) {
			from, to = nameIn(p.key), t.Missing(func(key []byte) bool { _, has := v.find(key); return has })
		} else {
			from, to = findRenamed(member, p.value)
		}
		if to != "" {
			return from, to
		}
	}
	return "", ""
}
