package httpapi_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/wire"
)

type resultLine struct {
	Index, Status int
	Reply         json.RawMessage
	Codec         string
	Problem       wire.Problem
}

// resultsIn returns the results of a batch by index, and checks that each line has exactly one.
func resultsIn(t *testing.T, w *httptest.ResponseRecorder) []resultLine {
	t.Helper()
	require.Equal(t, 200, w.Code, w.Body.String())
	assert.Equal(t, "application/x-ndjson", w.Header().Get("Content-Type"))
	results := make([]resultLine, strings.Count(w.Body.String(), "\n"))
	for line := range strings.Lines(w.Body.String()) {
		var r resultLine
		require.NoError(t, json.Unmarshal([]byte(line), &r), line)
		require.Zero(t, results[r.Index].Status)
		results[r.Index] = r
	}
	return results
}

func TestBatchLines(t *testing.T) {
	cases := []struct {
		line   string
		status int
		want   string
	}{
		{`{"id":"a","message":{"add":1}}`, 200, `{"value":1}`},
		{`{"id":"a","message":{"add":1}`, 400, "not one valid JSON object"},
		{`{"id":"a","message":{"add":1}} {}`, 400, "not one valid JSON object"},
		{`[]`, 400, "not a JSON object"},
		{"{\"id\":\"\xff\",\"message\":1}", 400, "UTF-8"},
		{`{"add":1}`, 400, `member "add" is not known`},
		{`{"message":1}`, 400, "id is missing"},
		{`{"id":"a"}`, 400, "message is missing"},
		{`{"id":1,"message":1}`, 400, "id is not a string"},
		{`{"id":"","message":1}`, 400, "entity id"},
		{`{"id":"\ud800","message":1}`, 400, "surrogate"},
		{`{"id":"a","id":"b","message":1}`, 400, "twice"},
		{`{"id":"a","message":1,"codec":"AQ=="}`, 400, "both"},
		{`{"id":"a","codec":"?"}`, 400, "base64"},
		{`{"id":"a","message":1,"key":""}`, 400, "member key"},
		{`{"id":"a","message":1,"key":"k","commandId":"k"}`, 400, "both"},
		{`{"id":"a","message":{"nope":1}}`, 400, "bad message"},
		{`{"id":"a","message":{"add":9223372036854775807}}`, 422, "overflows"},
		{` { "key":null, "message" : {"add":2}, "id":"\u0061" } `, 200, `{"value":3}`},
	}
	body := "\ufeff"
	for _, c := range cases {
		body += c.line + "\r\n\n"
	}
	results := resultsIn(t, send(open(t, &httpapitest.Node{}), "POST", "/entities/counter", body))
	require.Len(t, results, len(cases))
	for i, c := range cases {
		assert.Equal(t, c.status, results[i].Status, c.line)
		assert.Contains(t, string(results[i].Reply)+results[i].Problem.Detail, c.want, c.line)
	}
}

func TestBatchIsRefusedAsAWhole(t *testing.T) {
	const line = `{"id":"a","message":{}}` + "\n"
	n := &httpapitest.Node{}
	s := open(t, n)
	assert.Equal(t, 413, send(s, "POST", "/entities/counter", strings.Repeat(line, 10_001)).Code)
	assert.Equal(t, 400, send(s, "POST", "/entities/counter", "\n").Code)
	assert.Equal(t, 400, send(s, "POST", "/entities/counter", line, "Idempotency-Key", "k").Code)
	assert.Equal(t, 404, send(s, "POST", "/entities/nope", line).Code)
	assert.Empty(t, n.Told())
	assert.Len(t, resultsIn(t, send(s, "POST", "/entities/counter", strings.Repeat(line, 10_000))), 10_000)
}

func TestBatchFormatsAndRedirects(t *testing.T) {
	n := routed()
	n.OnAsk = func(_ context.Context, m httpapi.Message) ([]byte, error) {
		if m.Payload[0] == 0 {
			return m.Payload, nil
		}
		return []byte("\x01[\r\n1]"), nil
	}
	body := fmt.Sprintf(`{"id":%[1]q,"codec":"gf8="}
		{"id":%[2]q,"message":1}
		{"id":%[1]q,"message":1}`, idOn(0), idOn(1))
	results := resultsIn(t, send(open(t, n), "POST", "/entities/counter", body, "Drover-Route", "direct"))
	assert.Equal(t, "gf8=", results[0].Codec)
	assert.Equal(t, 421, results[1].Status)
	assert.Equal(t, "b:1", results[1].Problem.HTTP)
	assert.JSONEq(t, "[1]", string(results[2].Reply))
	assert.Len(t, n.Told(), 2)
}

// The pipes have no buffer, so the client has written everything before it reads.
func TestBatchStreamsPastASlowEntity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, &httpapitest.Node{OnAsk: func(ctx context.Context, m httpapi.Message) ([]byte, error) {
			if m.Entity == "slow" {
				<-ctx.Done() // the batch has been abandoned
			}
			return m.Payload, nil
		}})
		l := newPipes()
		go s.Serve(l)
		defer s.Shutdown(context.Background())
		conn, err := l.dial(t.Context(), "", "")
		require.NoError(t, err)
		defer conn.Close()
		body := `{"id":"slow","message":1}` + strings.Repeat("\n"+`{"id":"fast","message":1}`, 2000)
		request, _ := http.NewRequest("POST", "http://localhost/entities/counter?timeout=1s", strings.NewReader(body))
		require.NoError(t, request.Write(conn))
		response, err := http.ReadResponse(bufio.NewReader(conn), request)
		require.NoError(t, err)
		lines := bufio.NewScanner(response.Body)
		for range 2000 {
			require.True(t, lines.Scan())
			require.Contains(t, lines.Text(), `"status":200`)
		}
		require.True(t, lines.Scan())
		assert.Contains(t, lines.Text(), `{"index":0,"status":504`)
		assert.False(t, lines.Scan())
		assert.NoError(t, lines.Err())
	})
}

func TestBatchOfAStalledReaderIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reply := []byte("\x01\"" + strings.Repeat("x", 100_000) + `"`)
		s := open(t, &httpapitest.Node{OnAsk: func(context.Context, httpapi.Message) ([]byte, error) {
			return reply, nil
		}})
		s.SetLimits(100, 4<<20, 4<<20)
		l := newPipes()
		go s.Serve(l)
		defer s.Shutdown(context.Background())
		conn, err := l.dial(t.Context(), "", "")
		require.NoError(t, err)
		defer conn.Close()
		body := strings.Repeat(`{"id":"a","message":1}`+"\n", 100)
		request, _ := http.NewRequest("POST", "http://localhost/entities/counter", strings.NewReader(body))
		require.NoError(t, request.Write(conn))
		synctest.Wait()
		_, _, held := s.Usage()
		assert.EqualValues(t, 1<<20, held)
		assert.Equal(t, 200, send(s, "POST", "/entities/counter/b", "1").Code, "others still get large replies")

		response, err := http.ReadResponse(bufio.NewReader(conn), request)
		require.NoError(t, err)
		statuses := map[int]int{}
		for d := json.NewDecoder(response.Body); d.More(); {
			var r resultLine
			require.NoError(t, d.Decode(&r))
			statuses[r.Status]++
		}
		assert.Equal(t, map[int]int{200: 10, 504: 90}, statuses)
		synctest.Wait()
		_, _, held = s.Usage()
		assert.Zero(t, held)
	})
}
