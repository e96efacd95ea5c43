package workerapi

import (
	"bytes"
	"encoding/json"
	"fmt"
)

// MaxDescriptions bounds the bytes of Reply.Names.
const MaxDescriptions = 1 << 20

// Description has the name and the data of a grant. In JSON it is an array of the shard, the epoch, the name and the
// data.
type Description struct {
	Grant Grant           `cbor:"0,keyasint"`
	Name  string          `cbor:"1,keyasint"`
	Data  json.RawMessage `cbor:"2,keyasint,omitempty"` // empty stands for null
}

// MarshalJSON writes the array.
func (d Description) MarshalJSON() ([]byte, error) {
	if len(d.Data) == 0 {
		d.Data = nil
	}
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false) // programs get the data as it was put
	err := encoder.Encode([]any{d.Grant[0], d.Grant[1], d.Name, d.Data})
	return text.Bytes(), err
}

// UnmarshalJSON reads the array.
func (d *Description) UnmarshalJSON(text []byte) error {
	*d = Description{}
	fields := []any{&d.Grant[0], &d.Grant[1], &d.Name, &d.Data}
	err := json.Unmarshal(text, &fields)
	if err != nil || len(fields) < 4 || d.Name == "" {
		return fmt.Errorf("want a shard, its epoch, its name and its data, not %.40q", text)
	}
	return nil
}
