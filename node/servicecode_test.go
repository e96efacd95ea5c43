package node

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/metrics"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/service/batcher"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// counterService is a service written by hand: it answers only the first turn of each entity.
type counterService struct {
	*httptest.Server
	down    atomic.Bool   // every connection breaks
	hanging chan struct{} // gets a value when the command "hang" arrives
}

func newCounterService(t *testing.T) *counterService {
	s := &counterService{hanging: make(chan struct{}, 16)}
	s.Server = bubble.Serve(t, s)
	return s
}

func (s *counterService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var request contract.Request
	body, _ := io.ReadAll(r.Body)
	if json.Unmarshal(body, &request) != nil || s.down.Load() {
		panic(http.ErrAbortHandler)
	}
	if request.Op == contract.OpDescribe {
		io.WriteString(w, `{"v":1,"name":"counter","version":1}`)
		return
	}
	var results []any
	for _, e := range request.Entities {
		count, _ := strconv.Atoi(string(e.State))
		outcome := map[string]any{"reply": count + 1}
		switch e.Turns[0].Command {
		case "misspell":
			count, outcome["sneds"] = 424241, []any{}
		case "arm":
			outcome["alarms"] = map[string]any{"ring": map[string]any{"at": 0}}
		case "hang":
			s.hanging <- struct{}{}
			<-r.Context().Done()
		}
		results = append(results, map[string]any{"version": 1, "state": count + 1, "turns": []any{outcome}})
		if e.Turns[0].Command == "arm" {
			defer s.down.Store(true)
		}
	}
	json.NewEncoder(w).Encode(map[string]any{"entities": results})
}

// servingAt is the configuration of a node with the built-in counter and a service of type "hits".
func (f *fleet) servingAt(name, url string) *Config {
	c := f.keeping(name)
	hits := c.Types[0]
	hits.Name, hits.Entity, hits.URL, hits.Service.Timeout = "hits", "http", url, patience
	c.Types = append(c.Types, hits)
	return c
}

// hit sends a command to an entity of type "hits", and returns the status and the body.
func (m *member) hit(t *testing.T, id, command string) string {
	r, err := http.NewRequest(http.MethodPost, "http://"+m.addr.HTTP+"/entities/hits/"+id+"?timeout=30s",
		strings.NewReader(`{"`+command+`":null}`))
	assert.NoError(t, err)
	r.Close = true
	resp, err := bubble.Client(t).Do(r)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return strconv.Itoa(resp.StatusCode) + " " + strings.TrimSpace(string(body))
}

func TestServiceFailures(t *testing.T) { bubble.Test(t, testServiceFailures) }

func testServiceFailures(t *testing.T) {
	f := newFleet(t)
	s := newCounterService(t)
	defer s.Close()
	c := f.servingAt("a", s.URL)
	c.Sharding.HandoffTimeout, c.ShutdownTimeout, c.Sharding.BufferMessages = time.Hour, time.Hour, 64
	m := f.start(c)
	defer m.cancel()
	f.settled()
	require.Equal(t, "200 1", m.hit(t, "x", "add"))

	t.Log("Of an invalid answer nothing is kept. Caller and log get the path, and neither gets the state.")
	answer := m.hit(t, "x", "misspell")
	require.Regexp(t, `^422 .*\$\.entities\[0\]\.turns\[0\]\.sneds: unknown key`, answer)
	require.True(t, m.log.contains("turns[0].sneds"))
	require.False(t, strings.Contains(answer, "424242") || m.log.contains("424242"))
	require.Equal(t, "200 2", m.hit(t, "x", "add"))

	t.Log("A service that is down fails asks. The node stays ready and warns, and other types go on.")
	require.Equal(t, "200 3", m.hit(t, "x", "arm"))
	require.Regexp(t, "^503 .*the service is unavailable", m.hit(t, "y", "add"))
	require.Eventually(t, func() bool { return len(m.admin.Ready().Warnings) > 0 }, patience, poll)
	require.Contains(t, m.admin.Ready().Warnings[0], "entities of type hits reject commands")
	m.becomesReady(t)
	require.Equal(t, 1, m.adds(t))
	page := scrape(t, m.addr.HTTP)
	require.Contains(t, page, `drover_service_up{type="hits"} 0`)
	require.Contains(t, page, `drover_service_turns_total{outcome="reply",type="hits"} 3`)
	for _, d := range metrics.Definitions {
		if strings.HasPrefix(d.Name, "drover_service_") {
			assert.Contains(t, page, "# TYPE "+d.Name+" ")
		}
	}

	t.Log("When it is back, the alarm that has waited runs, and the failed ask has not.")
	s.down.Store(false)
	require.Eventually(t, func() bool {
		return m.batchers["hits"].Stats().Turns[batcher.TurnReply] == 4 && len(m.admin.Ready().Warnings) == 0
	}, patience, poll)
	require.Equal(t, "200 5", m.hit(t, "x", "add"))
	require.Equal(t, "200 1", m.hit(t, "y", "add"))

	t.Log("Behind a slow call messages wait until the buffer is full. A shutdown does not wait for the call.")
	var wg sync.WaitGroup
	wg.Go(func() { assert.Regexp(t, "^503 ", m.hit(t, "x", "hang")) })
	<-s.hanging
	require.Equal(t, "200 2", m.hit(t, "y", "add"))
	answers := make(chan string, 80)
	for range cap(answers) {
		wg.Go(func() { answers <- m.hit(t, "x", "hang") })
	}
	require.Contains(t, <-answers, "mailbox_full")
	require.Equal(t, 2, m.adds(t))
	require.Eventually(t, func() bool {
		waiting, _ := m.data.Budget().Used()
		return 1+len(answers)+int(waiting) >= cap(answers)
	}, patience, poll)
	require.NoError(t, f.stop(m))
	wg.Wait()

	t.Log("The state is refused to a compiled-in kind, and the other way round.")
	counter, hits := c.Types[0], c.Types[1]
	counter.Name, hits.Name = hits.Name, counter.Name
	c.Types = []config.Type{counter}
	_, err := f.tryStart(c)
	require.ErrorContains(t, err, `type hits has the state of a service, which the compiled-in kind "counter"`)
	c.Types = []config.Type{hits}
	_, err = f.tryStart(c)
	require.ErrorContains(t, err, `type counter has the state of the compiled-in kind "counter"`)
}
