package wire

import (
	"bufio"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyCompleteEventsAreRead(t *testing.T) {
	lines := 0
	stream := ":\n\nid: 4\n\nevent:refused\r\nretry: 1\r\ndata: {\"a\":1}\r\n\r\ndata: cut\n"
	r := NewEventReader(strings.NewReader(stream), 64, func() { lines++ })
	for _, want := range []Event{{ID: "4"}, {Name: "refused", Data: `{"a":1}`}} {
		got, err := r.Next()
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	_, err := r.Next()
	require.ErrorIs(t, err, io.EOF)
	require.Equal(t, strings.Count(stream, "\n"), lines)

	_, err = NewEventReader(strings.NewReader("data: too long\n\n"), 8, func() {}).Next()
	require.ErrorIs(t, err, bufio.ErrTooLong)
}
