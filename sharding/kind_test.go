package sharding_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

// What is wrong with a message is said in the words of whoever sent it: one line, no Go types.
func TestBadMessagesArePlain(t *testing.T) {
	type message struct {
		Add *int64 `json:"add,omitempty"`
		Get bool   `json:"get,omitempty"`
	}
	codecs := sharding.Codecs[message, int]{}
	for payload, want := range map[string]string{
		"\x01" + `{"add":"x"}`:                  `bad message: "add" is of the kind string: want a whole number of 64 bits`,
		"\x01" + `{"add":1.5}`:                  `bad message: "add" is of the kind number 1.5: want a whole number of 64 bits`,
		"\x01" + `{"add":99999999999999999999}`: `bad message: "add" is of the kind number 99999999999999999999: want a whole number of 64 bits`,
		"\x01" + `{"get":1}`:                    `bad message: "get" is of the kind number: want true or false`,
		"\x01" + `7`:                            `bad message: the message is of the kind number: want an object`,
		"\x01" + `{"ad":1}`:                     `bad message: unknown field "ad"`,
		"\x01" + `{} {}`:                        `bad message: there is more text after the JSON value`,
		"\x01" + `{"get":true}]x`:               `bad message: there is more text after the JSON value`,
		"\x00\x07":                              `bad message: the message does not fit: it holds a positive integer`,
		"":                                      `bad message: it is empty`,
		"\x09":                                  `bad message: format 9 is not known`,
	} {
		_, _, err := codecs.DecodeMessage([]byte(payload))
		require.ErrorIs(t, err, sharding.ErrBadMessage, payload)
		assert.Equal(t, want, err.Error(), payload)
	}
}

// Programs that have only floats write a whole number with a point.
func TestWholeNumberWithAPoint(t *testing.T) {
	m, _, err := sharding.Codecs[struct{ Add int64 }, int]{}.DecodeMessage([]byte("\x01" + `{"add":100.0}`))
	require.NoError(t, err)
	assert.Equal(t, int64(100), m.Add)
}
