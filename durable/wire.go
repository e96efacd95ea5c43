package durable

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/jsonscan"
	"github.com/droverhq/drover/internal/data/codec"
	"github.com/droverhq/drover/sharding"
)

// A command travels as a map with one entry: its name, and its message. In CBOR and in JSON that is the same.

const mapOfOne = majorMap<<5 | 1

// command puts a name before an encoded message.
func command(name string, body []byte) []byte {
	b := make([]byte, 0, len(name)+len(body)+6)
	b = append(b, byte(sharding.FormatCodec), mapOfOne)
	return append(appendText(b, name), body...)
}

// appendText adds a CBOR text.
func appendText(b []byte, s string) []byte {
	return append(codec.AppendHead(b, codec.MajorText, uint64(len(s))), s...)
}

// maxName is how long the name of a command may be.
const maxName = 200

// openCommand takes a payload apart: the name of its command, and its message as a payload in the same format.
func openCommand(payload []byte) (name string, message []byte, err error) {
	if len(payload) == 0 {
		return "", nil, fmt.Errorf("%w: it is empty", sharding.ErrBadMessage)
	}
	cut := cutCBOR
	if sharding.Format(payload[0]) == sharding.FormatJSON {
		cut = cutJSON
	}
	if name, message, ok := cut(payload); ok {
		return string(name), slices.Concat(payload[:1], message), nil
	}
	return openAsMap(payload)
}

// cutCBOR takes apart a command with a short name, as command writes it. That spares most commands a map.
func cutCBOR(payload []byte) (name, message []byte, ok bool) {
	const shortText, longText, majorTag = majorText << 5, majorText<<5 + 24, 6
	b, ok := bytes.CutPrefix(payload, []byte{byte(sharding.FormatCodec), mapOfOne})
	if !ok || len(b) == 0 || b[0] < shortText || b[0] >= longText {
		return nil, nil, false
	}
	end := 1 + int(b[0]-shortText)
	if end >= len(b) || b[end]>>5 == majorTag { // the library judges tags
		return nil, nil, false
	}
	return b[1:end], b[end:], isPlain(b[1:end]) && lenient.Wellformed(payload[1:]) == nil
}

// cutJSON does the same for a command in JSON that has one member.
func cutJSON(payload []byte) (name, message []byte, ok bool) {
	s := jsonscan.New(payload[1:])
	if s.Peek() != '{' || !s.Open() {
		return nil, nil, false
	}
	name, message = jsonscan.Unquote(s.Key()), s.Skip()
	return name, message, !s.Next('}') && s.Done()
}

// isPlain says that a name is printable ASCII without quotes or backslashes.
func isPlain(name []byte) bool {
	return !slices.ContainsFunc(name, func(c byte) bool { return c < ' ' || c > '~' || c == '"' || c == '\\' })
}

// openAsMap takes a payload apart however it is written, and says what is wrong with it.
func openAsMap(payload []byte) (name string, message []byte, err error) {
	format := sharding.Format(payload[0])
	var entries map[string]cbor.RawMessage
	switch format {
	case sharding.FormatCodec:
		entries, err = entriesOfCBOR(payload[1:])
	case sharding.FormatJSON:
		entries, err = entriesOfJSON(payload[1:])
	default:
		err = fmt.Errorf("format %d is not known", format)
	}
	if err != nil {
		return "", nil, fmt.Errorf("%w: %w", sharding.ErrBadMessage, err)
	}
	if len(entries) > 1 { // {"add":1,"get":false} asks for one thing
		maps.DeleteFunc(entries, func(_ string, v cbor.RawMessage) bool { return isNothing(format, v) })
	}
	if len(entries) != 1 {
		return "", nil, fmt.Errorf(`%w: want one command, {"NAME":MESSAGE}, and there are %d`,
			sharding.ErrBadMessage, len(entries))
	}
	for name, v := range entries { // there is one
		return name, append([]byte{byte(format)}, v...), nil
	}
	panic("not reached")
}

var errNoCommand = errors.New(`want a command, {"NAME":MESSAGE}`)

func duplicateCommand(name any) error {
	return fmt.Errorf("duplicate key %.100q: send one command per request", name)
}

func entriesOfCBOR(b []byte) (map[string]cbor.RawMessage, error) {
	var raw map[string]cbor.RawMessage
	err := lenient.Unmarshal(b, &raw)
	if twice, ok := errors.AsType[*cbor.DupMapKeyError](err); ok {
		return nil, duplicateCommand(twice.Key)
	}
	if err != nil || raw == nil {
		return nil, errNoCommand
	}
	return raw, nil
}

func entriesOfJSON(b []byte) (map[string]cbor.RawMessage, error) {
	s := jsonscan.New(b)
	if s.Peek() != '{' || !jsonscan.Valid(b) {
		return nil, errNoCommand
	}
	entries := map[string]cbor.RawMessage{}
	for more := s.Open(); more; more = s.Next('}') {
		name := string(jsonscan.Unquote(s.Key()))
		if entries[name] != nil {
			return nil, duplicateCommand(name)
		}
		entries[name] = s.Skip()
	}
	return entries, nil
}

func isNothing(f sharding.Format, v []byte) bool {
	if f == sharding.FormatJSON {
		return string(v) == "null" || string(v) == "false"
	}
	return bytes.Equal(v, []byte{0xf6}) || bytes.Equal(v, []byte{0xf4})
}

// MarshalCBOR writes none as a null. An empty map could be the message of a command that takes one.
func (None) MarshalCBOR() ([]byte, error) { return []byte{0xf6}, nil }

// UnmarshalCBOR takes what people write where there is nothing to say: null, true, or an empty map.
func (*None) UnmarshalCBOR(b []byte) error { return nothing(b, "\xf6", "\xf5", "\xa0") }

// UnmarshalJSON does the same for JSON.
func (*None) UnmarshalJSON(b []byte) error { return nothing(bytes.TrimSpace(b), "null", "true", "{}") }

func nothing(b []byte, allowed ...string) error {
	if slices.Contains(allowed, string(b)) {
		return nil
	}
	return fmt.Errorf("the command takes no message: send {}")
}

// names lists what there is, for an error.
func names[V any](m map[string]V) string { return strings.Join(slices.Sorted(maps.Keys(m)), ", ") }
