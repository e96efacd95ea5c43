package conformance_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/client"
)

// An edit is retried only if it was not done, and a list hides its pages.
func TestClientsEditAndListNames(t *testing.T) {
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		edits, statuses := make(chan string, 10), make(chan int, 1)
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			switch query := r.URL.Query(); {
			case r.URL.Path != "/shards/camera":
				http.NotFound(w, r)
			case r.Method == http.MethodPatch:
				body, _ := io.ReadAll(r.Body)
				edits <- string(body)
				if len(statuses) > 0 {
					w.WriteHeader(<-statuses)
				}
				fmt.Fprint(w, "{}")
			case query.Get("after") == "":
				fmt.Fprintf(w, `{"shards":[{"name":%q,"data":{"n":1},"state":"running","owner":"w1","epoch":3}],`+
					`"next":"a+ &"}`, query.Get("prefix"))
			default:
				fmt.Fprintf(w, `{"shards":[{"name":%q,"data":2,"state":"paused","paused":true}]}`, query.Get("after"))
			}
		}))
		defer node.Close()
		run := connect(node.URL)
		for op, want := range map[string]string{
			"put":    `{"put":[{"name":"a/é","data":{"n":1},"require":"gpu"}]}`,
			"delete": `{"delete":["a/é"]}`, "pause": `{"pause":["a/é"]}`, "resume": `{"resume":["a/é"]}`,
		} {
			assert.Equal(t, "null", run("shard-"+op, "a/é", patient))
			assert.JSONEq(t, want, <-edits)
		}
		for status, want := range map[int]string{429: "null", 403: "rejected", 502: "unknown"} {
			statuses <- status
			assert.Equal(t, want, run("shard-pause", "a", patient), status)
		}
		assert.Len(t, edits, 4, "only the overloaded one is sent again")
		assert.JSONEq(t, `[["a +",{"n":1},"running","w1"],["a+ &",2,"paused",""]]`, run("shard-list", "a +", patient))
	})
}

// A put sends only the fields that it has, and a listed shard as it was listed: other digits would restart it.
func TestClientsPutOnlyWhatTheyWereGiven(t *testing.T) {
	const numbers = `[1.0,1.10,1e3,1E+2,-0,-0.0,0.1234567890123456789012,12345678901234567890123,{"a":2.50},"1.0"]`
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		edits := make(chan string, 10)
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			if r.Method == http.MethodPatch {
				body, _ := io.ReadAll(r.Body)
				edits <- string(body)
			}
			fmt.Fprintf(w, `{"shards":[{"name":"a","data":%s,"require":"gpu","state":"paused","paused":true},`+
				`{"name":"b","data":19.90,"require":"gpu","load":{"cpu":0.5},"state":"running","paused":false,`+
				`"owner":"w1"}]}`, numbers)
		}))
		defer node.Close()
		run := connect(node.URL)
		require.Equal(t, "null", run("shard-fields", "a", patient))
		assert.JSONEq(t, `{"put":[{"name":"keep"},{"name":"clear","data":null,"require":null,"load":null},`+
			`{"name":"pause","paused":true},{"name":"load","load":{"cpu":0.25,"heap_mb":0}}]}`, <-edits)

		require.Equal(t, "null", run("shard-copy", "a", patient))
		copied := <-edits
		assert.JSONEq(t, `{"put":[{"name":"a","data":`+numbers+`,"require":"gpu","paused":true},`+
			`{"name":"b","data":19.90,"require":"gpu","load":{"cpu":0.5}}]}`, copied)
		assert.Contains(t, copied, numbers)
		assert.Contains(t, copied, "19.90")
	})
}

// A node hangs up on a body that is too large, which may hide its refusal. So a client refuses such an edit itself.
func TestClientsRefuseAnOversizedEdit(t *testing.T) {
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			assert.NotEqual(t, http.MethodPatch, r.Method)
			http.NotFound(w, r)
		}))
		defer node.Close()
		assert.Equal(t, "rejected", connect(node.URL)("shard-large", "a", patient))
	})
}

func copyShardsInGo(ctx context.Context, c *client.Client, prefix string) error {
	var shards []client.NamedShard
	for s, err := range c.ListShards(ctx, "camera", prefix) {
		if err != nil {
			return err
		}
		shards = append(shards, s.NamedShard)
	}
	return c.PutShards(ctx, "camera", shards...)
}
