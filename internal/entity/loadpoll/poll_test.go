package loadpoll

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/entity/loadmeter"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// byLength has a shard for each length of a key.
type byLength struct{}

func (byLength) ShardOf(_ sharding.TypeName, key string) (sharding.ShardID, error) {
	return sharding.ShardID(len(key)), nil
}
func (byLength) Observe(sharding.TypeName, []loadmeter.Reading) {}

func newPoller(source Source) *Poller {
	return &Poller{Metrics: []string{"m"}, Source: source, Shards: byLength{}, Logger: slog.New(slog.DiscardHandler)}
}

func TestReplyIsSummedByShard(t *testing.T) {
	type shards = map[sharding.ShardID]float64
	for body, want := range map[string]struct {
		shards  shards
		node    *float64
		skipped Stats
	}{
		`{"keys": {"a": {"m": 1}, "b": {"m": 2.5}, "cc": {"m": 0}, "d": {}}}`: {shards: shards{1: 3.5, 2: 0}},
		`{"keys": {"a": {"m": 4e9}, "b": {"m": 4e9}}, "node": {"m": 1}}`:      {shards: shards{1: math.MaxUint32}},
		"\ufeff" + `{"keys": {"a": {"m": "2"}, "b": [], "[]": {"m": 1}}}`:     {shards: shards{1: 2, 2: 1}},
		`{"keys": []}`: {shards: shards{}},
		`{"keys": {"NaN\"": {"m": 1}, "a": {"m": NaN}, "b": {"m": -Infinity}, "c": {"m": 1e999}, "d": {"m": -1},
			"e": {"m": null}, "f": {"m": 18446744073709551615}, "g": {"m": [1], "M": 1}}}`: {
			shards: shards{4: 1, 1: 7}, skipped: Stats{Invalid: 7, Undeclared: 1},
		},
		`{"node": {"m": 7}, "keys": {"a": {}}}`: {node: new(7.0)},
		`{}`:                                    {shards: shards{}},
		`{"keys": null, "version": 2}`:          {shards: shards{}},
		`{"keys": {"a": {"old": 1}}}`:           {skipped: Stats{Undeclared: 1}},
		`{"node": {"m": -1}}`:                   {skipped: Stats{Invalid: 1}},
	} {
		reply, err := parse([]byte(body))
		require.NoError(t, err, body)
		p := newPoller(nil)
		s := p.sum(reply)
		assert.Equal(t, []loadmeter.Reading{{Name: "m", Shards: want.shards, Node: want.node}}, s.readings, body)
		assert.Equal(t, want.skipped, p.Stats(), body)
		assert.Equal(t, want.shards == nil && want.node == nil, s.missing != nil, body)
	}
}

func TestBadReplies(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		padded := func(size int) string { return "{}" + strings.Repeat(" ", size-2) }
		bodies := []string{
			padded(maxReply), padded(maxReply + 1), "", "<html>", "null", "[]", `{"status": "ok"}`,
			`{"keys": {"a": 1}}`,
		}
		mux := http.NewServeMux()
		mux.Handle("/8", http.RedirectHandler("/0", http.StatusFound))
		for i, body := range bodies {
			mux.HandleFunc(fmt.Sprint("/", i), func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, body) })
		}
		url, network := bubble.Serve(t, mux).URL, bubble.Network(t, "node")
		for i := range len(bodies) + 2 {
			_, err := Get(fmt.Sprint(url, "/", i), network.Dial)(t.Context())
			assert.Equal(t, i == 0, err == nil, "%d: %v", i, err)
		}
	})
}

func TestFunctionThatPanicsOrHangs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		release := make(chan struct{})
		p := newPoller(func(context.Context) (Reply, error) {
			if calls.Add(1) == 1 {
				panic("broken")
			}
			<-release
			return Reply{}, nil
		})
		go p.Run(t.Context())
		bubble.Sleep(time.Second)
		assert.ErrorContains(t, p.Problem(), "broken")
		bubble.Sleep(3 * timeout)
		assert.Equal(t, Stats{Polls: 3, Failures: 3}, p.Stats())
		assert.EqualValues(t, 2, calls.Load())
		close(release)
		bubble.Sleep(interval)
		assert.NoError(t, p.Problem())
	})
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(`{"node": {"m": 1}, "keys": {"a\"": {"m": NaN, "n": -1e999}, "b": {"m": 3}}}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		reply, err := parse(body)
		if err != nil {
			return
		}
		r := newPoller(nil).sum(reply).readings[0]
		require.True(t, r.Node == nil || *r.Node >= 0 && *r.Node <= maxValue)
		for _, v := range r.Shards {
			require.True(t, v >= 0 && v <= math.MaxUint32)
		}
	})
}
