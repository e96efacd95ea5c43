package worker_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/worker"
)

func lookUp(shard *worker.Shard, key string) []byte { return fmt.Append(nil, shard.Epoch(), " ", key) }

// serveBehindRouter has the code of the manual.
func serveBehindRouter(mux *http.ServeMux, w *worker.Worker) {
	mux.HandleFunc("/", func(reply http.ResponseWriter, r *http.Request) {
		key, _ := url.PathUnescape(r.Header.Get("Drover-Key"))
		shard, release, err := w.Acquire(key)
		if err != nil {
			http.Error(reply, err.Error(), http.StatusMisdirectedRequest)
			return
		}
		defer release()
		reply.Write(lookUp(shard, key))
	})
}

func TestTheManualsServerBehindTheRouter(t *testing.T) {
	page, err := os.ReadFile("../docs/workers/libraries.md")
	require.NoError(t, err)
	source, err := os.ReadFile("page_test.go")
	require.NoError(t, err)
	block := regexp.MustCompile("(?s)```go\n(mux.*?)```").FindSubmatch(page)
	require.Contains(t, strings.ReplaceAll(string(source), "\n\t", "\n"), string(block[1]))

	synctest.Test(t, func(t *testing.T) {
		const name = "a+b /é%41"
		c, mux := newCluster(t), http.NewServeMux()
		c.answer(answer{Reply: map[string]any{
			"named": true, "run": [][]any{{1, 12}}, "names": [][]any{{1, 12, name, nil}},
		}})
		serveBehindRouter(mux, c.start(worker.Config{}).Worker)
		pass(time.Second)
		get := func(key string) *httptest.ResponseRecorder {
			r, reply := httptest.NewRequest(http.MethodGet, "/k", nil), httptest.NewRecorder()
			r.Header.Set("Drover-Key", url.PathEscape(key))
			mux.ServeHTTP(reply, r)
			return reply
		}
		require.Equal(t, "12 "+name, get(name).Body.String())
		require.Equal(t, http.StatusMisdirectedRequest, get("other").Code)
	})
}
