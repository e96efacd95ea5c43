package conformance_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

// patient is the timeout of a call that must not time out.
const patient = 30 * time.Second

// mockNode answers commands with handle, and every GET with the map that shardMap returns, or with 404 if that is nil.
func mockNode(t *testing.T, shardMap func() string, handle http.HandlerFunc) *httptest.Server {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.Method == http.MethodPost:
			handle(w, r)
		case shardMap != nil:
			fmt.Fprint(w, shardMap())
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(s.Close)
	return s
}

func TestClientsRepeatAnEscapedPath(t *testing.T) {
	eachClient(t, func(t *testing.T, connect connectFunc) {
		add := connect(mockNode(t, nil, func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, "%q", r.Header.Get("Drover-Path"))
		}).URL)
		for id, escaped := range map[string]string{"../a": "..%2Fa", "..": "%2E%2E", "%61": "%2561", "a;b": "a%3Bb"} {
			assert.Equal(t, strconv.Quote("/entities/counter/"+escaped), add(id, patient))
		}
	})
}

// mapOf is the map of a durable type with one shard on each node.
func mapOf(nodes ...net.Listener) string {
	var views, owners, epochs []string
	for i, n := range nodes {
		views = append(views, fmt.Sprintf(`{"http":%q}`, n.Addr()))
		owners, epochs = append(owners, strconv.Itoa(i)), append(epochs, "1")
	}
	return fmt.Sprintf(`{"cluster":"one","durable":true,"shards":%d,"nodes":[%s],"owners":[%s],"epochs":[%s]}`,
		len(nodes), strings.Join(views, ","), strings.Join(owners, ","), strings.Join(epochs, ","))
}

func replyWith(text string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, text) }
}

// until repeats an attempt, which is numbered from 0, until it reports success.
func until(t *testing.T, what string, attempt func(i int) bool) {
	for i, began := 0, time.Now(); !attempt(i); i++ {
		require.Less(t, time.Since(began), patient, what)
	}
}

func TestClientsOutliveTheirOnlyAddress(t *testing.T) {
	eachClient(t, func(t *testing.T, connect connectFunc) {
		var shards atomic.Pointer[string]
		shardMap := func() string { return *shards.Load() }
		seed := mockNode(t, shardMap, replyWith("1"))
		other := mockNode(t, shardMap, func(w http.ResponseWriter, r *http.Request) {
			assert.Equal(t, "one", r.Header.Get("Drover-Cluster"))
			fmt.Fprint(w, 2)
		})
		shards.Store(new(mapOf(seed.Listener, other.Listener)))
		add := connect(seed.URL)
		until(t, "the client uses the map", func(i int) bool { return add(strconv.Itoa(i), patient) == "2" })
		seed.Close()
		for i := range 10 {
			require.Equal(t, "2", add(strconv.Itoa(i), patient))
		}
	})
}

// A redirect to a shard that the map lacks makes a client fetch the map again, long before that expires.
func TestClientsNoticeAReshard(t *testing.T) {
	eachClient(t, func(t *testing.T, connect connectFunc) {
		var shards atomic.Pointer[string]
		var split, redirected atomic.Bool
		shardMap := func() string { return *shards.Load() }
		child := mockNode(t, shardMap, replyWith("2"))
		parent := mockNode(t, shardMap, func(w http.ResponseWriter, _ *http.Request) {
			if redirected.Store(split.Load()); !split.Load() {
				fmt.Fprint(w, 1)
				return
			}
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusMisdirectedRequest)
			fmt.Fprintf(w, `{"type":"urn:drover:problem:moved","status":421,"shard":1,"http":%q,"epoch":2}`,
				child.Listener.Addr())
		})
		shards.Store(new(mapOf(parent.Listener)))
		id := "0"
		for sharding.ShardOf(id, 2) != 1 {
			id += "0"
		}
		add := connect(mockNode(t, shardMap, replyWith("0")).URL)
		until(t, "the client uses the map", func(int) bool { return add(id, patient) == "1" })

		shards.Store(new(mapOf(parent.Listener, child.Listener)))
		split.Store(true)
		began := time.Now()
		until(t, "the client goes straight to the child", func(int) bool {
			return add(id, patient) == "2" && !redirected.Swap(false)
		})
		assert.Less(t, time.Since(began), patient/2)
	})
}

// A client notices a silent owner even if each call gives up sooner than a connection would.
func TestClientsAvoidASilentOwner(t *testing.T) {
	eachClient(t, func(t *testing.T, connect connectFunc) {
		silent, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		defer silent.Close()
		add := connect(mockNode(t, func() string { return mapOf(silent) }, replyWith("1")).URL)
		until(t, "the client tries the owner", func(int) bool { return add("a", time.Second/2) != "1" })
		until(t, "the client avoids the owner", func(int) bool { return add("a", time.Second/2) == "1" })
	})
}

func TestClientsAgreeOnAGatewaysAnswers(t *testing.T) {
	eachClient(t, func(t *testing.T, connect connectFunc) {
		var attempts atomic.Int32
		add := connect(mockNode(t, nil, func(w http.ResponseWriter, r *http.Request) {
			attempts.Add(1)
			code, retryAfter, _ := strings.Cut(path.Base(r.URL.Path), " ") // the ID is the answer
			status, _ := strconv.Atoi(code)
			w.Header().Set("Retry-After", retryAfter)
			w.WriteHeader(status)
			fmt.Fprint(w, "{}")
		}).URL)
		for answer, want := range map[string]string{
			"201": "unknown", "202": "unknown", "502": "unknown", "503": "unknown", "403": "rejected",
			"429 3600": "unavailable",
			"429 " + time.Now().Add(time.Hour).UTC().Format(http.TimeFormat): "unavailable",
		} {
			assert.Equal(t, want, add(answer, patient), answer)
			assert.EqualValues(t, 1, attempts.Swap(0), answer)
		}
	})
}
