package httpapi_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/sharding"
)

// fill gives a value of a type that has something in all of its fields; of each second list and pointer, nothing.
func fill(v reflect.Value, turn *int) {
	*turn++
	if !v.CanSet() { // the inside of a time
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			fill(v.Field(i), turn)
		}
	case reflect.Pointer:
		if *turn%2 == 0 {
			v.Set(reflect.New(v.Type().Elem()))
			fill(v.Elem(), turn)
		}
	case reflect.Slice:
		if v.Type() == reflect.TypeFor[json.RawMessage]() {
			v.SetBytes([]byte(`{"a":["<b>"]}`))
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), *turn%4, 4))
		for i := range v.Len() {
			fill(v.Index(i), turn)
		}
	case reflect.String:
		v.SetString([]string{"plain", "", `"<é>` + "\\\n\u2028\xff"}[*turn%3])
	case reflect.Bool:
		v.SetBool(*turn%2 == 0)
	case reflect.Int, reflect.Int64:
		v.SetInt(int64(-*turn))
	case reflect.Uint, reflect.Uint64, reflect.Uint32, reflect.Uint8:
		v.SetUint(uint64(*turn % 256))
	}
}

// TestAnswersInPieces: what is written in pieces is the text that encoding/json makes of the whole.
func TestAnswersInPieces(t *testing.T) {
	replies := httpapi.Replies()
	require.NotEmpty(t, replies)
	for _, reply := range replies {
		for turn := range 12 {
			v := reflect.New(reflect.TypeOf(reply)).Elem()
			fill(v, &turn)
			w := httptest.NewRecorder()
			require.NoError(t, httpapi.Reply(w, v.Interface()))
			got := w.Body.String()
			if s, ok := v.Interface().(spec.ShardsView); ok && s.Shards == nil {
				got = strings.Replace(got, `"shards":[]`, `"shards":null`, 1) // which no handler says
			}
			var want strings.Builder
			e := json.NewEncoder(&want)
			e.SetEscapeHTML(false)
			require.NoError(t, e.Encode(v.Interface()))
			// Invalid UTF-8 is escaped under every Go release, although the encoder of Go 1.27 leaves U+FFFD as it is.
			require.Equal(t, strings.ReplaceAll(want.String(), "\ufffd", `\ufffd`), got)
		}
	}
}

// large is a cluster with many members and shards.
type large struct {
	*httpapitest.Node
	working, most atomic.Int32
}

const many = 100_000

func (n *large) Register(s *httpapi.Server) {
	n.Node.Register(s)
	httpapi.Handle(s, spec.Members, httpapi.NoRequest(n.Members))
	httpapi.Handle(s, spec.Shards, func(ctx context.Context, r spec.TypeQuery) (spec.ShardsView, error) {
		return n.Shards(ctx, r.Type)
	})
}

func (n *large) Members(context.Context) (spec.MembersView, error) {
	one := spec.MemberView{Name: "a", Roles: []string{"x"}}
	return spec.MembersView{Members: slices.Repeat([]spec.MemberView{one}, many/4)}, nil
}

func (n *large) Shards(_ context.Context, t sharding.TypeName) (spec.ShardsView, error) {
	return spec.ShardsView{Type: t, NumShards: many, Rows: func(yield func(*spec.ShardView) bool) {
		for i := range many {
			row := spec.ShardView{Shard: sharding.ShardID(i), Node: "a", State: "homed"}
			if i > many/2 && i%100 == 0 {
				n.most.Store(max(n.most.Load(), n.working.Add(1)))
				runtime.Gosched()
				n.working.Add(-1)
			}
			if !yield(&row) {
				return
			}
		}
	}}, nil
}

// piecewise notes the longest text that was written at once.
type piecewise struct {
	*httptest.ResponseRecorder
	longest int
}

func (w *piecewise) Write(b []byte) (int, error) {
	w.longest = max(w.longest, len(b))
	return w.ResponseRecorder.Write(b)
}

// TestLargeAnswers: no answer that grows with the cluster is in memory as a whole.
func TestLargeAnswers(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	s := httpapi.New(config.Default().HTTP, &large{Node: &httpapitest.Node{}}, "v1", slog.New(slog.DiscardHandler))
	for path, list := range map[string]string{"/cluster/members": "members", "/cluster/shards": "shards"} {
		w := &piecewise{ResponseRecorder: httptest.NewRecorder()}
		s.ServeHTTP(w, httptest.NewRequest("GET", "http://127.0.0.1:8080"+path, http.NoBody))
		require.Equal(t, 200, w.Code)
		var answer map[string]any
		require.NoError(t, json.Unmarshal(w.Body.Bytes(), &answer), path)
		assert.GreaterOrEqual(t, len(answer[list].([]any)), many/4)
		assert.Less(t, w.longest, 100<<10, "%s: a piece of %d bytes", path, w.longest)
	}
}

// TestStoppedReader: somebody who asks for all shards and then reads nothing holds up nobody, and is cut off.
func TestStoppedReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &large{Node: &httpapitest.Node{}}
		s, p := httpapi.New(config.Default().HTTP, n, "v1", slog.New(slog.DiscardHandler)), newPipes()
		go s.Serve(p)
		defer s.Shutdown(t.Context())
		ask := func() net.Conn {
			c, err := p.dial(t.Context(), "", "")
			require.NoError(t, err)
			_, err = fmt.Fprintf(c, "GET /cluster/shards HTTP/1.1\r\nHost: 127.0.0.1:8080\r\n\r\n")
			require.NoError(t, err)
			return c
		}
		stopped := ask()
		defer stopped.Close()
		_, err := io.ReadFull(stopped, make([]byte, 200<<10)) // it is in the midst of it
		require.NoError(t, err)
		synctest.Wait()
		began := time.Now()
		for range 3 {
			c := ask()
			r, err := http.ReadResponse(bufio.NewReader(c), nil)
			require.NoError(t, err)
			_, err = io.Copy(io.Discard, r.Body)
			require.NoError(t, err)
			require.NoError(t, c.Close())
		}
		assert.Zero(t, time.Since(began), "another reader has waited")
		time.Sleep(time.Minute + time.Second)
		_, err = io.Copy(io.Discard, stopped)
		require.NoError(t, err) // what was under way, and then the end
	})
}

// TestLargeAnswersTakeTurns: however many are read at once, one is worked out at a time, so that a processor is free
// for what is urgent. The first piece needs no turn: most answers have no other.
func TestLargeAnswersTakeTurns(t *testing.T) {
	n := &large{Node: &httpapitest.Node{}}
	s := httpapi.New(config.Default().HTTP, n, "v1", slog.New(slog.DiscardHandler))
	var readers sync.WaitGroup
	for range 8 {
		readers.Go(func() {
			w := httptest.NewRecorder()
			s.ServeHTTP(w, httptest.NewRequest("GET", "http://127.0.0.1:8080/cluster/shards", http.NoBody))
			assert.Equal(t, 200, w.Code)
		})
	}
	readers.Wait()
	assert.EqualValues(t, 1, n.most.Load())
}
