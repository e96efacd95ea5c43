package client_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type line struct {
	ID, CommandID string
	Message       json.RawMessage
	Codec         []byte
}

// batching fills the owner's lane with calls that hang, so that all further ones are batched. each returns the members
// of a line's result, or "" for none. Single requests are answered with 1, and a batch above maxBody with 413.
func (c *cluster) batching(t *testing.T, maxBody int, each func(r *http.Request, l line) string) {
	c.shardMap = mapOf("a", 5, false)
	c.handle = func(w http.ResponseWriter, r *http.Request, body string) {
		switch {
		case r.URL.Path == "/entities/t/filler":
			answer(w, r, "hang")
		case r.URL.Path != "/entities/t":
			answer(w, r, "ok")
		case len(body) > maxBody:
			answer(w, r, "too-large")
		default:
			w.Header().Set("Content-Type", "application/x-ndjson")
			slow := false
			for i, text := range strings.Split(strings.TrimSuffix(body, "\n"), "\n") {
				var l line
				assert.NoError(t, json.Unmarshal([]byte(text), &l))
				if slow = slow || l.ID == "slow"; each(r, l) != "" {
					fmt.Fprintf(w, `{"index":%d,%s}`+"\n", i, each(r, l))
				}
			}
			if slow {
				w.(http.Flusher).Flush()
				<-r.Context().Done()
			}
		}
	}
	for range 8 {
		go c.Call(t.Context(), "t", "filler", 1, nil)
	}
	synctest.Wait()
}

func echo(_ *http.Request, l line) string {
	switch {
	case l.ID == "slow", l.ID == "lost":
		return ""
	case l.Codec != nil:
		text, _ := json.Marshal(l.Codec)
		return `"status":200,"codec":` + string(text)
	}
	id, _ := json.Marshal(l.ID)
	return `"status":200,"reply":` + string(id)
}

func TestSlowEntityDelaysNobody(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		c.batching(t, 1<<20, echo)
		began := time.Now()
		var wg sync.WaitGroup
		for i := range 200 {
			go c.Call(t.Context(), "t", "slow", 1, nil)
			wg.Go(func() {
				for round := range 3 {
					id, reply := fmt.Sprint("é\"\\\n", i, round), ""
					assert.NoError(t, c.Call(t.Context(), "t", id, 1, &reply))
					assert.Equal(t, id, reply)
				}
			})
		}
		wg.Wait()
		assert.Zero(t, time.Since(began), "of the bubble's time")
	})
}

func TestResultsOfLines(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		c.batching(t, 1<<20, func(r *http.Request, l line) string {
			if status, body := problemOf(l.ID); status != 0 {
				return fmt.Sprintf(`"status":%d,"problem":%s`, status, body)
			}
			return echo(r, l)
		})
		for id, want := range map[string]string{"entity-error": "refused no", "lost": "gone", "ask b 5": "ok"} {
			assert.Equal(t, want, classOf(c.Call(t.Context(), "t", id, 1, nil)), id)
		}
		reply, err := c.AskEntity(t.Context(), "t", "x", []byte("\x00\xff\n"))
		require.NoError(t, err)
		assert.Equal(t, "\x00\xff\n", string(reply))

		// What would not be exactly one line goes singly.
		for id, payload := range map[string]string{"\xff": "\x011", "a": "\x01[\n]", "b": "\x011,\"id\":\"c\""} {
			reply, err = c.AskEntity(t.Context(), "t", id, []byte(payload))
			require.NoError(t, err)
			assert.Equal(t, "\x011", string(reply))
		}
	})
}

func TestBatchedCallsKeepTheirDeadlines(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		c.batching(t, 1<<20, echo)
		var wg sync.WaitGroup
		for i := range 30 {
			wg.Go(func() {
				began, timeout := time.Now(), time.Duration(1+i%3)*time.Second
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				assert.Equal(t, "timeout", classOf(c.Call(ctx, "t", "slow", 1, nil)))
				assert.Equal(t, timeout, time.Since(began), "of the bubble's time")
			})
		}
		wg.Wait()
	})
}

func TestRejectedBatchGoesSingly(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		c.batching(t, 100, echo)
		for range 2 {
			require.NoError(t, c.Call(t.Context(), "t", "x", strings.Repeat("x", 200), nil))
		}
		assert.Len(t, c.requests(), 8+3, "the second call knows the limit")
	})
}
