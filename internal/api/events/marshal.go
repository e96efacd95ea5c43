package events

import (
	"bytes"
	"fmt"

	"github.com/droverhq/drover/internal/encoding/codec"
)

// MarshalShard returns the JSON of a struct whose field shard comes before its texts, and is not its last. It leaves
// that field out if the shard has a name, because the number then means nothing to users.
func MarshalShard[N ~uint32](fields any, number N, name string) ([]byte, error) {
	text, err := codec.JSON(nil, fields)
	if name == "" {
		return text, err
	}
	return bytes.Replace(text, fmt.Appendf(nil, `"shard":%d,`, number), nil, 1), err
}
