package listing

import (
	"cmp"
	"encoding/base64"
	"errors"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/sharding"
)

// binary is a string that need not be UTF-8, and is therefore encoded as a byte string.
type binary = cbor.ByteString

// Cursor is a position in the list: behind an entity or, with an empty ID, at the beginning of a shard.
type Cursor struct {
	Shard sharding.ShardID
	ID    binary
	// Count is the number of shards that the list is ordered by. 0 stands for the type's initial number.
	Count uint32

	// The entity's state, while a page is merged; not encoded.
	version int
	row     string
}

// MarshalCBOR writes an array. It has a count only if a reshard preceded the list.
func (c Cursor) MarshalCBOR() ([]byte, error) {
	if c.Count == 0 {
		return cbor.Marshal([]any{c.Shard, c.ID})
	}
	return cbor.Marshal([]any{c.Shard, c.ID, c.Count})
}

// UnmarshalCBOR reverses MarshalCBOR.
func (c *Cursor) UnmarshalCBOR(b []byte) error {
	var elements []cbor.RawMessage
	if err := cbor.Unmarshal(b, &elements); err != nil || len(elements) < 2 || len(elements) > 3 {
		return errors.New("a cursor is an array of two or three elements")
	}
	*c = Cursor{}
	for i, field := range []any{&c.Shard, &c.ID, &c.Count}[:len(elements)] {
		if err := cbor.Unmarshal(elements[i], field); err != nil {
			return err
		}
	}
	return nil
}

func (c Cursor) compare(d Cursor) int {
	return cmp.Or(cmp.Compare(c.Shard, d.Shard), cmp.Compare(c.ID, d.ID))
}

// String returns the form that clients see. It needs no escaping in a URL, and never begins with a hyphen.
func (c Cursor) String() string {
	b, err := cbor.Marshal(c)
	if err != nil {
		panic(err) // a number and a byte string
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

// ParseCursor reverses String. The empty text is the beginning of the list.
func ParseCursor(text string) (c Cursor, err error) {
	if text == "" {
		return c, nil
	}
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || cbor.Unmarshal(b, &c) != nil || len(c.ID) > sharding.MaxEntityID || c.String() != text {
		return Cursor{}, errors.New("it is not a cursor")
	}
	return c, nil
}
