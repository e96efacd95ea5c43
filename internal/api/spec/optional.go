package spec

import (
	"encoding/json"
	"reflect"
)

// Optional is a field of a request that may be absent, which differs from null. Null gives it the zero value. Its tag
// needs the option omitzero.
type Optional[T any] struct {
	Value   T
	Present bool
}

// Some returns a field that is present.
func Some[T any](value T) Optional[T] { return Optional[T]{Value: value, Present: true} }

// MarshalJSON implements json.Marshaler.
func (o Optional[T]) MarshalJSON() ([]byte, error) { return json.Marshal(o.Value) }

// UnmarshalJSON implements json.Unmarshaler.
func (o *Optional[T]) UnmarshalJSON(text []byte) error {
	*o = Optional[T]{Present: true}
	return json.Unmarshal(text, &o.Value)
}

// SchemaType returns a type with the same JSON form.
func (Optional[T]) SchemaType() reflect.Type { return reflect.TypeFor[*T]() }
