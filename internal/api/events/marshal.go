package events

import (
	"bytes"
	"encoding/json"
	"fmt"
)

// MarshalShard returns the JSON of a struct whose field shard comes before its texts, and is not its last. It leaves
// that field out if the shard has a name, because the number then means nothing to users.
func MarshalShard[N ~uint32](fields any, number N, name string) ([]byte, error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(fields)
	if name == "" {
		return text.Bytes(), err
	}
	return bytes.Replace(text.Bytes(), fmt.Appendf(nil, `"shard":%d,`, number), nil, 1), err
}
