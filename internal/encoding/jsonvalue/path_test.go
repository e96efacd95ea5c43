package jsonvalue

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestFieldPathHasNoKeys(t *testing.T) {
	type tree map[string]tree
	type bank struct {
		Accounts map[string][]*struct{ Cents int } `json:"accounts"`
		Dotted   map[string]int                    `json:"a.b"`
		Tree     tree                              `json:"tree"`
	}
	for path, want := range map[string]string{
		"accounts.ada@example.org.0.cents": "accounts.Cents",
		"accounts.Cents":                   "accounts.Cents",
		"a.b.ada":                          "a.b",
		"tree.ada.bob":                     "tree",
		"":                                 "",
	} {
		assert.Equal(t, want, withoutKeys(reflect.TypeFor[*bank](), path), path)
	}

	_, err := Decode[bank]([]byte(`{"accounts":{"ada@example.org":[{"cents":"1"}]}}`))
	var mismatch *json.UnmarshalTypeError
	require.ErrorAs(t, err, &mismatch)
	assert.Equal(t, "accounts.Cents", mismatch.Field)
}
