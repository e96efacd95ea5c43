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
