package wire

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

// The short ways of opening a command give what the general one gives.
func FuzzOpenCommand(f *testing.F) {
	for _, text := range []string{
		`{"add":1}`, ` {"add": [1] } `, `{"add":1,"get":false}`, `{"a\u0064d":1}`, `{"a" :1,"b":2}`, `{"add":null}`,
		`{"add":1}}`, `{"add":1`, `add":1}`, `{"add"}`, "{\"\xff\":1}",
	} {
		f.Add(byte(1), []byte(text))
	}
	for _, b := range []string{
		"\xa1cadd\x01", "\xa1cadd\xf6", "\xa1cadd", "\xa1cadd\x01\x01", "\xa1x\x03add\x01", "\xa1a\xff\x01", "\xa1",
		"\xa1cadd\xd9\xd9\xf7\x01", "\xa1Cadd\x01",
	} {
		f.Add(byte(0), []byte(b))
		f.Add(byte(2), []byte(b))
	}
	f.Fuzz(func(t *testing.T, format byte, b []byte) {
		payload := append([]byte{format}, b...)
		wantName, wantMessage, wantErr := parseAsMap(payload)
		name, message, err := ParseCommand(payload)
		require.Equal(t, wantErr, err)
		require.Equal(t, wantName, name)
		require.Equal(t, wantMessage, message)
	})
}

// Commands as programs write them take the short ways.
func TestUsualCommandsNeedNoMap(t *testing.T) {
	_, _, ok := cutCBOR(Command("add", []byte{1}))
	require.True(t, ok)
	_, _, ok = cutJSON([]byte("\x01{\"add\": 1}\n"))
	require.True(t, ok)
}

// Of two commands with one name, neither is run.
func TestDuplicateCommandIsRefused(t *testing.T) {
	for _, payload := range []string{
		"\x01" + `{"add":1,"add":2}`, "\x01" + `{"add":null,"a\u0064d":2}`, "\x00\xa2cadd\x01cadd\x02",
	} {
		_, _, err := ParseCommand([]byte(payload))
		require.ErrorIs(t, err, sharding.ErrBadMessage)
		require.ErrorContains(t, err, `duplicate key "add"`)
	}
}
