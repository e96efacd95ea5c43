package codec

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Stored states, etags and exports have these bytes, so every Go release must write them.
func TestJSONIsTheSameInAllGoReleases(t *testing.T) {
	const raw = "{\"\u2029\":\"\u2028 \\u2028 \\\\u2029 <\\/ \xff\xfe\",\"n\":1.0E2}"
	type state struct {
		Text   string
		Quoted string `json:",string"`
		Raw    json.RawMessage
		None   *json.RawMessage
		At     time.Time
	}
	for want, v := range map[string]any{
		raw:                              json.RawMessage(" " + raw),
		`"\u2028\u2029<\b\u0001"`:        "\u2028\u2029<\b\x01",
		`[1e+21,1e-7,0.1,"/w==",null]`:   []any{1e21, 1e-7, float32(0.1), []byte{255}, []int(nil)},
		"\"a\\ufffd\ufffd\\n\"":          "a\xff\ufffd\n",
		`{"10":1,"9":2}`:                 map[int]int{9: 2, 10: 1},
		`{"a":1,"\u2028":[` + raw + `]}`: map[string]any{"\u2028": []any{json.RawMessage(raw)}, "a": 1},

		`{"Text":"\u2028","Quoted":"\"\\u2029\"","Raw":` + raw + `,"None":null,"At":"0001-01-01T00:00:00Z"}`: state{
			Text: "\u2028", Quoted: "\u2029", Raw: json.RawMessage(raw),
		},
	} {
		got, err := JSON([]byte{0xff}, &v)
		require.NoError(t, err)
		assert.Equal(t, "\xff"+want, string(got))
	}
}

func TestFieldPathHasNoKeys(t *testing.T) {
	var state struct {
		Users map[string][]struct{ Age int } `json:"users"`
	}
	var mismatch *json.UnmarshalTypeError
	require.ErrorAs(t, json.Unmarshal([]byte(`{"users":{"ada@example.com":[{"Age":""}]}}`), &state), &mismatch)
	assert.Equal(t, "users.Age", FieldPath(&state, mismatch.Field))
}
