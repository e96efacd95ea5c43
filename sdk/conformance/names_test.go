package conformance_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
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
