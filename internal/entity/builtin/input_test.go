package builtin

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
	"github.com/droverhq/drover/sharding"
)

// A message that does not clearly ask for a change is refused, and changes nothing.
func TestUnclearMessagesAreRefused(t *testing.T) {
	s := durabletest.New(t, kv(), counter())
	for message, why := range map[string]string{
		`{"delete":false}`:                          `send {"delete":true}`,
		`{"delete":null}`:                           "want true or false",
		`{"delete":false,"delete":true}`:            `duplicate key "delete"`,
		`{"put":1,"p\u0075t":2}`:                    `duplicate key "put"`,
		`{"put":{"a":1,"a":2}}`:                     `duplicate key "a"`,
		`{"patch":{"a":null,"a":2}}`:                `duplicate key "a"`,
		"{\"put\":\"\xff\"}":                        "UTF-8",
		`{"cas":null}`:                              "want an object",
		`{"cas":{"put":1}}`:                         `cas needs "version" and "put"`,
		`{"cas":{"version":null,"put":1}}`:          `cas needs "version" and "put"`,
		`{"cas":{"version":7}}`:                     `cas needs "version" and "put"`,
		`{"cas":{"version":7,"Version":0,"put":1}}`: `duplicate key "Version"`,
	} {
		_, err := s.AskEntity(t.Context(), KV, "x", []byte("\x01"+message))
		assert.ErrorIs(t, err, sharding.ErrBadMessage, message)
		assert.ErrorContains(t, err, why, message)
	}
	ref := durable.Type[KVState](KV).Ref("x")
	_, err := KVDelete.Ask(t.Context(), s, ref, false)
	assert.ErrorIs(t, err, sharding.ErrBadMessage)
	_, err = KVPut.Ask(t.Context(), s, ref, Document("\"\xff\""))
	assert.ErrorIs(t, err, sharding.ErrBadMessage)
	assert.Equal(t, `{"version":0,"doc":null}`, speak(t, s, KV, `{"get":null}`))

	assert.Contains(t, speak(t, s, Counter, `{"add":null}`), "want a whole number")
	assert.Contains(t, speak(t, s, Counter, `{"add":1,"add":2}`), `duplicate key "add"`)
	assert.Equal(t, `{"value":0}`, speak(t, s, Counter, `{"add":null,"get":true}`))
}

// A document keeps its numbers, its escapes and the order of its members.
func TestDocumentsKeepTheirSpelling(t *testing.T) {
	s := durabletest.New(t, kv())
	for _, step := range [][2]string{
		{`{"cas":{"version":0.0,"put":[1.0,-0.0,1e3]}}`, `{"version":1,"doc":[1.0,-0.0,1e3]}`},
		{`{"cas":{"version":1,"put":null}}`, `{"version":2,"doc":null}`},
		{`{"put":{"z":1,"\u0079":2,"\ud800":3}}`, `{"version":3,"doc":{"z":1,"\u0079":2,"\ud800":3}}`},
		{`{"patch":{"x":4,"y":5,"\ud801":6}}`, `{"version":4,"doc":{"z":1,"\u0079":5,"\ud800":3,"x":4,"\ud801":6}}`},
		{`{"replace":{"a": 1, "b": 2}}`, `{"version":5}`},
		{`{"merge":{"a": null, "c": [ 3 ]}}`, `{"version":6}`},
		{`{"get":true}`, `{"version":6,"doc":{"b":2,"c":[3]}}`},
	} {
		assert.Equal(t, step[1], speak(t, s, KV, step[0]))
	}
}

// Earlier releases stored documents with duplicate keys. The last one counts, and a patch removes the others only if
// it names that key.
func TestPatchOfDuplicateKeys(t *testing.T) {
	doc := Document(`{"a":1,"b":2,"a":{"c":3},"b":4,"d":5,"d":6}`)
	got, err := merged(doc, Document(`{"a":{"e":7},"b":null}`))
	require.NoError(t, err)
	assert.Equal(t, `{"a":{"c":3,"e":7},"d":5,"d":6}`, string(got))
}
