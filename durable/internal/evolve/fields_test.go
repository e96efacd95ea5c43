package evolve

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/stretchr/testify/assert"
)

// Fields are compared as encoding/json reads them. The keys of maps are not fields.
func TestCompareFields(t *testing.T) {
	type line struct {
		Cents int `json:"cents,omitempty"`
	}
	type state struct {
		Owner   string
		Lines   []line
		ByName  map[string]*line
		Raw     json.RawMessage
		Skipped int `json:"-"`
	}
	unknown, missing := CompareFields(reflect.TypeFor[state](),
		[]byte(`{"owner":"","Lines":[{"price":1}],"ByName":{"ada":{"cents":0,"tax":2},"bob":null},"Raw":{"a":1}}`))
	assert.Equal(t, []string{"price", "tax"}, unknown)
	assert.Equal(t, []string{"cents"}, missing)
}

func TestChangeThatMayDropAFieldIsRefused(t *testing.T) {
	type item struct{ N int }
	typ := reflect.TypeFor[struct{ Items map[string]item }]()
	const stored, known = `{"Items":{"a":{"N":1,"Due":7},"b":{"N":2}}}`, `{"Items":{"a":{"N":1},"b":{"N":2}}}`
	for now, refused := range map[string]bool{
		`{"Items":{"a":{"N":5},"c":{"N":3}}}`: false,
		`{"Items":{"b":{"N":2}}}`:             false,
		`{"Items":{"b":{"N":2},"c":{"N":1}}}`: true,
		`{"Items":{"c":{"N":5}}}`:             true,
	} {
		merged := MergeJSON(typ, []byte(stored), []byte(known), []byte(now))
		err := CheckKept(typ, []byte(stored), []byte(known), merged)
		if refused {
			assert.ErrorContains(t, err, `"Due"`, now)
		} else {
			assert.NoError(t, err, now)
		}
	}
}
