package codec

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/big"
	"strconv"
	"time"

	"github.com/fxamacker/cbor/v2"
)

// ToJSON converts an encoded value to JSON without knowing its Go type. Integers stay exact, byte strings become
// base64, and times and the keys of maps become strings, as in encoding/json.
func ToJSON(encoded []byte) ([]byte, error) { return toJSON(encoded, false) }

// ToIndexedJSON is ToJSON, but takes a byte string with a JSON object or array for that value, since a json.RawMessage
// is stored so. It omits the members and elements that JSON cannot represent, such as an infinity, so that the others
// are still indexed. The keys of indexes are derived from the result, so it must never change.
func ToIndexedJSON(encoded []byte) ([]byte, error) { return toPartialJSON(encoded, maxIndexedDepth) }

// maxIndexedDepth covers the longest path of an index, and an array at its end.
const maxIndexedDepth = 65

// toPartialJSON converts a map or an array part by part if it fails as a whole, down to a depth.
func toPartialJSON(encoded []byte, depth int) ([]byte, error) {
	whole, err := toJSON(encoded, true)
	if err == nil || depth == 0 {
		return whole, err
	}
	var elements []cbor.RawMessage
	if Unbounded.Unmarshal(encoded, &elements) == nil {
		array := []json.RawMessage{}
		for _, element := range elements {
			if text, err := toPartialJSON(element, depth-1); err == nil {
				array = append(array, text)
			}
		}
		return JSON(nil, &array)
	}
	var members map[any]cbor.RawMessage
	if Unbounded.Unmarshal(encoded, &members) != nil {
		return nil, err
	}
	kept := map[any]any{}
	for key, member := range members { // unordered: a map again
		if text, err := toPartialJSON(member, depth-1); err == nil {
			kept[key] = cbor.Tag{Number: tagJSON, Content: text}
		}
	}
	object, err := forJSON(kept, true)
	if err != nil {
		return nil, err
	}
	return JSON(nil, &object)
}

func toJSON(encoded []byte, documents bool) ([]byte, error) {
	var v any
	err := Unbounded.Unmarshal(encoded, &v)
	if err == nil {
		v, err = forJSON(v, documents)
	}
	var b []byte
	if err == nil {
		b, err = JSON(nil, &v)
	}
	if err != nil {
		return nil, fmt.Errorf("JSON cannot represent the value: %w", err)
	}
	return b, nil
}

func forJSON(v any, documents bool) (_ any, err error) {
	switch v := v.(type) {
	case []byte:
		if documents && json.Valid(v) && bytes.ContainsAny(bytes.TrimSpace(v)[:1], "{[") {
			return json.RawMessage(v), nil
		}
		return v, nil
	case nil, bool, string, uint64, int64, float64, time.Time, *big.Int:
		return v, nil
	case big.Int:
		return &v, nil
	case cbor.Tag:
		if text, ok := v.Content.([]byte); ok && v.Number == tagJSON {
			return json.RawMessage(text), nil
		}
	case []any:
		for i := 0; i < len(v) && err == nil; i++ {
			v[i], err = forJSON(v[i], documents)
		}
		return v, err
	case map[any]any:
		object := make(map[string]any, len(v))
		for key, value := range v { // unordered: a map again
			name, err := jsonKey(key)
			if _, twice := object[name]; twice && err == nil {
				err = fmt.Errorf("a map has the key %.40q twice", name)
			}
			if err == nil {
				object[name], err = forJSON(value, documents)
			}
			if err != nil {
				return nil, err
			}
		}
		return object, nil
	}
	return nil, fmt.Errorf("it contains a %T", v)
}

func jsonKey(key any) (string, error) {
	switch key := key.(type) {
	case string:
		return key, nil
	case uint64:
		return strconv.FormatUint(key, 10), nil
	case int64:
		return strconv.FormatInt(key, 10), nil
	case time.Time:
		return key.Format(time.RFC3339Nano), nil
	}
	return "", fmt.Errorf("a map has a key of type %T: use strings or integers", key)
}
