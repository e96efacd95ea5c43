// Package wire encodes the commands, values and errors of durable entities. It imports no other part of durable.
//
// A payload is a format byte followed by CBOR or JSON. A command is a payload with a map of one entry, from its name
// to its message. A value that would not read back equal is not encoded. An error is either a [Refusal], which is
// final and is stored like a reply, or a failure, after which the command may run again.
package wire

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/internal/encoding/jsonscan"
	"github.com/droverhq/drover/internal/encoding/jsonvalue"
	"github.com/droverhq/drover/sharding"
)

// MapOfOne is the head of a CBOR map with one entry.
const MapOfOne = codec.MajorMap | 1

// MajorMask selects the major type in the first byte of a CBOR item.
const MajorMask = 7 << 5

// Command returns the payload of a command whose message is CBOR.
func Command(name string, body []byte) []byte {
	b := make([]byte, 0, len(name)+len(body)+6)
	b = append(b, byte(sharding.FormatCodec), MapOfOne)
	return append(AppendText(b, name), body...)
}

// AppendText adds a CBOR text.
func AppendText(b []byte, s string) []byte {
	return append(codec.AppendHead(b, codec.MajorText, uint64(len(s))), s...)
}

// ParseCommand returns the name of a payload's command, and its message as a payload in the same format.
func ParseCommand(payload []byte) (name string, message []byte, err error) {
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
	return parseAsMap(payload)
}

// cutCBOR takes apart a command with a short name, as Command writes it. That spares most commands a map.
func cutCBOR(payload []byte) (name, message []byte, ok bool) {
	const shortText, longText = codec.MajorText, codec.MajorText + 24
	b, ok := bytes.CutPrefix(payload, []byte{byte(sharding.FormatCodec), MapOfOne})
	if !ok || len(b) == 0 || b[0] < shortText || b[0] >= longText {
		return nil, nil, false
	}
	end := 1 + int(b[0]-shortText)
	if end >= len(b) || b[end]&MajorMask == codec.MajorTag { // the library judges tags
		return nil, nil, false
	}
	return b[1:end], b[end:], isPlain(b[1:end]) && codec.Unbounded.Wellformed(payload[1:]) == nil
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

// isPlain reports whether a name is printable ASCII without quotes or backslashes.
func isPlain(name []byte) bool {
	return !slices.ContainsFunc(name, func(c byte) bool { return c < ' ' || c > '~' || c == '"' || c == '\\' })
}

// parseAsMap is the slow path of ParseCommand, which accepts every encoding and explains errors.
func parseAsMap(payload []byte) (name string, message []byte, err error) {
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
		maps.DeleteFunc(entries, func(_ string, v cbor.RawMessage) bool { return isNullOrFalse(format, v) })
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
	err := codec.Unbounded.Unmarshal(b, &raw)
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

func isNullOrFalse(f sharding.Format, v []byte) bool {
	if f == sharding.FormatJSON {
		return string(v) == "null" || string(v) == "false"
	}
	return bytes.Equal(v, []byte{0xf6}) || bytes.Equal(v, []byte{0xf4})
}

// EncodeCommand encodes a message as CBOR, and returns the payload of its command.
func EncodeCommand[M any](name string, m M) ([]byte, error) {
	body, err := EncodeValue(&m, codec.Message)
	if err != nil {
		return nil, fmt.Errorf("the message of %s cannot be encoded: %w", name, err)
	}
	return Command(name, body), nil
}

// EncodeJSONCommand is EncodeCommand for JSON.
func EncodeJSONCommand[M any](name string, m M) ([]byte, error) {
	body, err := VerifiedJSON(&m)
	if err != nil {
		return nil, fmt.Errorf("the message of %s cannot be encoded: %w", name, err)
	}
	return JSONCommand(name, body), nil
}

// OrNull returns the message of a request, which may be absent.
func OrNull(message json.RawMessage) json.RawMessage {
	if len(message) == 0 {
		return json.RawMessage("null")
	}
	return message
}

// JSONPayload prefixes JSON with its format.
func JSONPayload(value []byte) []byte {
	return append(append(make([]byte, 0, 1+len(value)), byte(sharding.FormatJSON)), value...)
}

// JSONCommand returns the payload of a command whose message is JSON.
func JSONCommand(name string, message []byte) []byte {
	b := append(make([]byte, 0, len(name)+len(message)+6), byte(sharding.FormatJSON), '{')
	return append(append(append(contract.AppendString(b, name), ':'), message...), '}')
}

// EncodeValue encodes the value behind a pointer as CBOR. Its error wraps nothing: a marshaler may return a refusal,
// but a later release may be able to encode the value, so an alarm or a Send that causes the error must be retried.
func EncodeValue(pointer any, m codec.Mode) ([]byte, error) {
	b, err := codec.Of(reflect.TypeOf(pointer).Elem()).Encode(nil, pointer, m)
	return b, TextOnly(err)
}

// DecodeJSON returns a pointer to the value, even with an error.
func DecodeJSON[T any](text []byte) (any, error) {
	v, err := jsonvalue.Decode[T](text)
	return &v, err
}

// TextOnly returns an error with the same text that wraps nothing, or nil for nil.
func TextOnly(err error) error {
	if err == nil {
		return nil
	}
	return errors.New(err.Error())
}

// CheckedJSON encodes the value behind a pointer as JSON. It fails if that has changed a text or a time.
func CheckedJSON(v any) ([]byte, error) {
	b, err := codec.JSON(nil, v)
	if err == nil {
		err = cmp.Or(codec.CheckJSON(v, b), codec.CheckZones(v, b))
	}
	return b, TextOnly(err)
}

// VerifiedJSON is CheckedJSON for a value that a handler has made, which must read back equal.
func VerifiedJSON(v any) ([]byte, error) {
	b, err := CheckedJSON(v)
	if err == nil {
		err = TextOnly(codec.VerifyJSON(v, b))
	}
	return b, err
}
