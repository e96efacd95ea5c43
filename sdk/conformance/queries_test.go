package conformance_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
)

// The Go test kit uses the node's code, so this also holds the node to the cases of the other kits.
func TestKitAnswersQueries(t *testing.T) {
	var file struct {
		Values map[string]json.RawMessage
		Cases  []struct {
			durabletest.Index
			durabletest.Query
			Want   string
			Fields json.RawMessage
		}
	}
	text, err := os.ReadFile("queries.json")
	require.NoError(t, err)
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	require.NoError(t, decoder.Decode(&file))
	set := durable.Command[json.RawMessage, json.RawMessage, bool]{Name: "set"}
	s := durabletest.New(t, durable.New("doc", durable.Options[json.RawMessage]{},
		durable.On(set, func(state *json.RawMessage, turn *durable.Turn, value json.RawMessage) (bool, error) {
			*state = value
			durable.Collection[json.RawMessage]{Name: "items"}.Set(turn, "items", value)
			return true, nil
		})))
	for id, value := range file.Values {
		_, err := set.Ask(t.Context(), s, durable.Type[json.RawMessage]("doc").Ref(id), value)
		require.NoError(t, err)
	}
	for _, c := range file.Cases {
		for _, c.On = range []string{"", "items"} {
			var ids strings.Builder
			for _, m := range s.Find("doc", c.Index, c.Query) {
				ids.WriteString(m.ID)
				assert.Equal(t, c.On, m.Key)
				assert.JSONEq(t, cmp.Or(string(c.Fields), "{}"), string(m.Fields))
			}
			assert.Equal(t, c.Want, ids.String(), "%+v", c)
		}
	}
}

func readingNode(t *testing.T, pattern string, handle http.HandlerFunc) string {
	mux := http.NewServeMux()
	mux.Handle(pattern, handle)
	s := httptest.NewServer(mux)
	t.Cleanup(s.Close)
	return s.URL
}

func TestClientsQueryAnIndex(t *testing.T) {
	const value = "a&b=%41+' ü"
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		var calls atomic.Int32
		run := connect(readingNode(t, "/indexes/counter/", func(w http.ResponseWriter, r *http.Request) {
			q := r.URL.Query()
			assert.JSONEq(t, `["`+value+`",null]`, q.Get("equal"))
			assert.Equal(t, []string{"0", value}, []string{q.Get("from"), q.Get("prefix")})
			assert.False(t, q.Has("before") || q.Has("partial"))
			w.Header().Set("Content-Type", "application/json")
			switch {
			case calls.Add(1) == 2:
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusServiceUnavailable)
				fmt.Fprint(w, `{"type":"urn:drover:problem:unavailable","status":503}`)
			case r.URL.Path == "/indexes/counter/value/count":
				fmt.Fprint(w, `{"count":2,"outdated":true}`)
			case q.Get("after") == "more":
				fmt.Fprint(w, `{"results":[{"id":"b","key":"l","fields":{}}]}`)
			default:
				fmt.Fprint(w, `{"results":[{"id":"a","key":"k","fields":{"n":1}}],"next":"more","outdated":true}`)
			}
		}))
		assert.JSONEq(t,
			`["outdated",{"id":"a","key":"k","fields":{"n":1}},{"id":"b","key":"l","fields":{}},"outdated",2]`,
			run("find", value, patient))
	})
}

func TestClientsReportEachEditOnce(t *testing.T) {
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		var calls atomic.Int32
		run := connect(readingNode(t, "/entities/counter/a/log", func(w http.ResponseWriter, r *http.Request) {
			assert.True(t, r.URL.Query().Has("edits"))
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprint(w, "id: 0\n\nevent: edited\ndata: {\"at\":1000}\n\n")
			if calls.Add(1) > 1 {
				fmt.Fprint(w, "event: edited\ndata: {\"at\":2000}\n\nid: 1\ndata: {\"position\":1,\"value\":0}\n\n")
			}
		}))
		assert.Equal(t, "[1000,2000]", run("edits", "a", patient))
	})
}
