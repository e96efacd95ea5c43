package httpapi_test

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/config"
)

// listener keeps the payloads that it is asked.
type listener struct {
	*httpapitest.Node
	heard [][]byte
}

func (l *listener) Ask(_ context.Context, m httpapi.Message) ([]byte, error) {
	l.heard = append(l.heard, m.Payload)
	return []byte("\x01true"), nil
}

// A body of any length reaches the entity as it was sent, whether its length is told before or not, and however it
// comes in. The entity may keep it.
func TestBodiesArriveWhole(t *testing.T) {
	const limit = 200_000
	c := config.Default().HTTP
	c.MaxBody = limit
	n := &listener{Node: &httpapitest.Node{}}
	s := httpapi.New(c, n, "v1", slog.New(slog.DiscardHandler))
	var sent [][]byte
	for _, size := range []int{2, 3, 511, 512, 513, 64<<10 - 1, 64 << 10, 64<<10 + 1, limit - 1, limit, limit + 1} {
		body := []byte(`"` + strings.Repeat(string(rune('a'+len(sent)%26)), size-2) + `"`)
		for way, r := range map[string]io.Reader{
			"with its length":    bytes.NewReader(body),
			"without its length": io.MultiReader(bytes.NewReader(body)),
			"in pieces":          iotest.HalfReader(bytes.NewReader(body)),
			"with its end":       iotest.DataErrReader(bytes.NewReader(body)),
		} {
			w := httptest.NewRecorder()
			s.ServeHTTP(w, httptest.NewRequest("POST", "http://127.0.0.1:8080/entities/t/e", r))
			if size > limit {
				assert.Equal(t, 413, w.Code, way)
				continue
			}
			require.Equal(t, 200, w.Code, "%d bytes %s: %s", size, way, w.Body)
			sent = append(sent, body)
		}
	}
	require.Len(t, n.heard, len(sent))
	for i := range sent {
		assert.True(t, bytes.Equal(append([]byte{1}, sent[i]...), n.heard[i]), "%d bytes", len(sent[i]))
	}
}

// A message is the same however a program has saved it. What is no Unicode is refused by name, and never turned into
// other characters.
func TestBodiesAsTheyAreSaved(t *testing.T) {
	n := &listener{Node: &httpapitest.Node{}}
	s := httpapi.New(config.Default().HTTP, n, "v1", slog.New(slog.DiscardHandler))
	post := func(body string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		s.ServeHTTP(w, httptest.NewRequest("POST", "http://127.0.0.1:8080/entities/t/e", strings.NewReader(body)))
		return w
	}
	for _, body := range []string{`{"a":"ö"}`, "\ufeff" + `{"a":"ö"}`,
		"\xff\xfe{\x00\"\x00a\x00\"\x00:\x00\"\x00\xf6\x00\"\x00}\x00"} {
		w := post(body)
		require.Equal(t, 200, w.Code, "%q: %s", body, w.Body)
		require.Equal(t, "\x01"+`{"a":"ö"}`, string(n.heard[len(n.heard)-1]), "%q", body)
	}
	w := post("{\"a\":\"\xf6\"}")
	require.Equal(t, 400, w.Code)
	require.Contains(t, w.Body.String(), "line 1, column 7: the byte F6 is not UTF-8: save the file as UTF-8")
}
