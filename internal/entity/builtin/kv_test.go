package builtin

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable/durabletest"
	"github.com/droverhq/drover/sharding"
)

// speak sends JSON to an entity, as HTTP does.
func speak(t *testing.T, s *durabletest.System, kind sharding.TypeName, message string) string {
	t.Helper()
	reply, err := s.AskEntity(t.Context(), kind, "x", []byte("\x01"+message))
	if err != nil {
		return err.Error()
	}
	require.Equal(t, byte(1), reply[0])
	return string(reply[1:])
}

// A kv answers each command with its version and document.
func TestKV(t *testing.T) {
	s := durabletest.New(t, kv())
	for _, step := range []struct{ message, want string }{
		{`{"get":true}`, `{"version":0,"doc":null}`},
		{`{"cas":{"version":1,"put":{}}}`, `{"conflict":0}`},
		{`{"cas":{"version":0,"put":{"a": 1.0}}}`, `{"version":1,"doc":{"a":1.0}}`},
		{`{"put":{"a":12345678901234567890,"b":{"c":1,"d":[1,2]}}}`,
			`{"version":2,"doc":{"a":12345678901234567890,"b":{"c":1,"d":[1,2]}}}`},
		{`{"patch":{"a":null,"b":{"c":null,"e":2},"f":"g"}}`, `{"version":3,"doc":{"b":{"d":[1,2],"e":2},"f":"g"}}`},
		{`{"cas":{"version":2,"put":1}}`, `{"conflict":3}`},
		{`{"delete":true}`, `{"version":4,"doc":null}`},
		{`{"delete":true}`, `{"version":4,"doc":null}`},
		{`{"cas":{"version":0,"put":1}}`, `{"conflict":4}`},
		{`{"put":"a"}`, `{"version":5,"doc":"a"}`},
		{`{"patch":{"b":1}}`, `{"version":6,"doc":{"b":1}}`},
	} {
		got := speak(t, s, KV, step.message)
		assert.JSONEq(t, step.want, got, step.message)
		assert.Equal(t, step.want, got)
		s.Restart()
	}
	assert.Contains(t, speak(t, s, KV, `{"put":1,"get":true}`), "want one command")
	assert.Contains(
		t,
		speak(t, s, KV, `{"push":1}`),
		`the kind kv has no command "push": it has cas, delete, get, merge, patch, put, replace`,
	)
}

// The examples of RFC 7386.
func TestMergePatch(t *testing.T) {
	for _, c := range [][3]string{
		{`{"a":"b"}`, `{"a":"c"}`, `{"a":"c"}`},
		{`{"a":"b"}`, `{"b":"c"}`, `{"a":"b","b":"c"}`},
		{`{"a":"b"}`, `{"a":null}`, `{}`},
		{`{"a":"b","b":"c"}`, `{"a":null}`, `{"b":"c"}`},
		{`{"a":["b"]}`, `{"a":"c"}`, `{"a":"c"}`},
		{`{"a":"c"}`, `{"a":["b"]}`, `{"a":["b"]}`},
		{`{"a":{"b":"c"}}`, `{"a":{"b":"d","c":null}}`, `{"a":{"b":"d"}}`},
		{`{"a":[{"b":"c"}]}`, `{"a":[1]}`, `{"a":[1]}`},
		{`["a","b"]`, `["c","d"]`, `["c","d"]`},
		{`{"a":"b"}`, `["c"]`, `["c"]`},
		{`{"a":"foo"}`, `null`, `null`},
		{`{"a":"foo"}`, `"bar"`, `"bar"`},
		{`{"e":null}`, `{"a":1}`, `{"e":null,"a":1}`},
		{`[1,2]`, `{"a":"b","c":null}`, `{"a":"b"}`},
		{`{}`, `{"a":{"bb":{"ccc":null}}}`, `{"a":{"bb":{}}}`},
	} {
		got, err := merged(Document(c[0]), Document(c[1]))
		require.NoError(t, err)
		assert.Equal(t, c[2], string(got), "%s with %s", c[0], c[1])
	}
}

// What a patch does not name stays to the letter. A patch may be nested as deeply as JSON may.
func TestMergePatchKeepsTheRest(t *testing.T) {
	doc := `{"z": [1.50, {"y":1,"b":2}], "a":{"q":1e400,"p":"\ud800"}, "m":{"k":{"y":1,"b":2}}}`
	got, err := merged(Document(doc), Document(`{"m":{"l":1}}`))
	require.NoError(t, err)
	assert.Equal(t, `{"z": [1.50, {"y":1,"b":2}], "a":{"q":1e400,"p":"\ud800"},"m":{"k":{"y":1,"b":2},"l":1}}`,
		string(got))

	deep := strings.Repeat(`{"a":`, 9900) + "1" + strings.Repeat("}", 9900)
	for range 2 {
		if got, err = merged(got, Document(deep)); assert.NoError(t, err) {
			assert.Contains(t, string(got), `"a":1}}`)
		}
	}
	for _, bad := range []string{"", "{", `{"a":1}}`, strings.Repeat("[", 20_000) + strings.Repeat("]", 20_000)} {
		_, err := merged(Document(doc), Document(bad))
		assert.ErrorIs(t, err, sharding.ErrBadMessage, "%.20s", bad)
	}
}
