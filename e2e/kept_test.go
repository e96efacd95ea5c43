//go:build linux

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/seeded"
)

// A kept load speaks to counters and kvs whose state survives, while nodes, disks and databases fail. A client sends
// each message until it has an answer, under the same key, each time through the next node. So every message has an
// outcome, and one order of all messages has to explain all answers, to the letter. Each entity belongs to all clients.

// message is what a client sends to an entity.
type message struct {
	command string // add, get; put, delete, cas
	value   int64  // to add, or the document to put
	version uint64 // that cas expects
}

func (m message) body() string {
	switch m.command {
	case "add", "put":
		return fmt.Sprintf(`{%q:%d}`, m.command, m.value)
	case "cas":
		return fmt.Sprintf(`{"cas":{"version":%d,"put":%d}}`, m.version, m.value)
	default:
		return fmt.Sprintf(`{%q:true}`, m.command)
	}
}

// document is what a kv keeps. Its text is null where there is none.
type document struct {
	version uint64
	text    string
}

// keptModels say what each kind answers.
var keptModels = map[string]porcupine.Model{
	"counter": {
		Init: func() any { return int64(0) },
		Step: func(state, input, output any) (bool, any) {
			value := state.(int64) + input.(message).value
			return output == fmt.Sprintf(`{"value":%d}`, value), value
		},
	},
	"kv": {
		Init: func() any { return document{text: "null"} },
		Step: func(state, input, output any) (bool, any) {
			d, m := state.(document), input.(message)
			switch {
			case m.command == "cas" && m.version != d.version:
				return output == fmt.Sprintf(`{"conflict":%d}`, d.version), d
			case m.command == "cas", m.command == "put":
				d = document{d.version + 1, fmt.Sprint(m.value)}
			case m.command == "delete" && d.text != "null":
				d = document{d.version + 1, "null"}
			}
			return output == fmt.Sprintf(`{"version":%d,"doc":%s}`, d.version, d.text), d
		},
	},
}

// keptEntity names an entity by its type and its id.
type keptEntity struct{ kind, id string }

// keptShape says how the clients of a kept load behave.
type keptShape struct {
	clients int
	pace    time.Duration // between one client's requests
	timeout time.Duration // of one attempt
	// pinned keeps each client on one entity, so that a blocked shard does not stop the load on the others.
	pinned bool
}

type keptLoad struct {
	keptShape
	t     *testing.T
	via   []*node
	begin time.Time
	stop  context.CancelFunc
	wg    sync.WaitGroup

	mu      sync.Mutex
	history map[keptEntity][]porcupine.Operation
	answers int
	again   int // messages that were sent more than once
	wrong   error
	retried map[keptEntity]error // the last error that led to a retry
}

const (
	keptClients = 4
	keptIDs     = 6 // of each kind at a time
	// keptTurn is how many answers the load gets before it goes on to new entities. An entity remembers 10 000 keys,
	// and those before it are looked at in the end.
	keptTurn = 40_000
)

// keepingConfig writes a node.toml with counters and kvs whose state lives in a store. Each shard has one replica,
// unless the test sets more.
func keepingConfig(t *testing.T, persistence string) string {
	t.Helper()
	file := keepingConfigFrom(t, shippedConfig, persistence)
	key := fmt.Sprintf("persistence = %q", persistence)
	text := strings.ReplaceAll(readWhole(t, file), key, "standby = 0\nmin_replicas = 1\n"+key)
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

// keepingConfigFrom is keepingConfig for the node.toml of another release.
func keepingConfigFrom(t *testing.T, base, persistence string) string {
	t.Helper()
	text, err := os.ReadFile(base)
	require.NoError(t, err)
	both := strings.Replace(string(text), `persistence = "embedded"`, fmt.Sprintf("persistence = %q", persistence), 1)
	both += fmt.Sprintf(`
[[type]]
name = "kv"
entity = "kv"
strategy = "builtin:leastshard"
persistence = %q
`, persistence)
	file := filepath.Join(t.TempDir(), "node.toml")
	require.NoError(t, os.WriteFile(file, []byte(both), 0o600))
	return file
}

func startKeptLoad(t *testing.T, via ...*node) *keptLoad {
	return keptShape{clients: keptClients, pace: loadPace, timeout: client.Timeout}.start(t, via...)
}

func (shape keptShape) start(t *testing.T, via ...*node) *keptLoad {
	ctx, cancel := context.WithCancel(t.Context())
	l := &keptLoad{
		keptShape: shape, t: t, via: via, begin: time.Now(), stop: cancel,
		history: map[keptEntity][]porcupine.Operation{}, retried: map[keptEntity]error{},
	}
	for c := range l.clients {
		l.wg.Go(func() { l.client(ctx, c) })
	}
	t.Cleanup(l.wg.Wait) // the test's context has ended by then, and with it every client
	return l
}

func (l *keptLoad) client(ctx context.Context, c int) {
	pace := time.NewTicker(l.pace)
	defer pace.Stop()
	seen := map[string]uint64{} // versions of kvs
	for n := 0; ctx.Err() == nil; n++ {
		<-pace.C
		l.mu.Lock()
		turn := l.answers / keptTurn
		l.mu.Unlock()
		which := seeded.N(2 * keptIDs)
		if l.pinned {
			which = c / 2 % (2 * keptIDs) // neighbors share an entity, and try different nodes first
		}
		e := keptEntity{"counter", keptID(turn, which/2)}
		m := message{command: "add", value: 1 + seeded.N[int64](3)}
		if seeded.N(4) == 0 {
			m = message{command: "get"}
		}
		if which%2 == 0 {
			e.kind = "kv"
			document := int64(n*l.clients + c) // another one each time
			m = []message{
				{command: "put", value: document},
				{command: "cas", value: document, version: seen[e.id]},
				{command: "delete"},
				{command: "get"},
			}[seeded.N(4)]
		}
		answer, ok := l.insist(pace, c, fmt.Sprintf("%d-%d", c, n), e, m)
		if !ok {
			return
		}
		var now struct{ Version, Conflict uint64 }
		if json.Unmarshal([]byte(answer), &now) == nil && e.kind == "kv" {
			seen[e.id] = max(now.Version, now.Conflict)
		}
	}
}

func keptID(turn, i int) string { return fmt.Sprintf("kept-%d-%d", turn, i) }

// insist sends a message until it has an answer, and notes it.
func (l *keptLoad) insist(pace *time.Ticker, c int, key string, e keptEntity, m message) (answer string, ok bool) {
	called := time.Since(l.begin)
	for try := 0; l.t.Context().Err() == nil; try++ {
		ctx, cancel := context.WithTimeout(l.t.Context(), l.timeout)
		answer, err := l.via[(c+try)%len(l.via)].sendKept(ctx, key, e, m)
		cancel()
		if err == nil {
			o := porcupine.Operation{
				ClientId: c, Input: m, Output: answer, Call: int64(called), Return: int64(time.Since(l.begin)),
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			l.history[e] = append(l.history[e], o)
			l.answers++
			if try > 0 {
				l.again++
			}
			return answer, true
		}
		if p, is := errors.AsType[*problem](err); is && p.Type != "urn:drover:problem:unavailable" &&
			p.Type != "urn:drover:problem:unknown-outcome" {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.wrong = errors.Join(l.wrong, fmt.Errorf("%v %s: %w", e, m.body(), err))
			return "", false
		}
		l.mu.Lock()
		l.retried[e] = err
		l.mu.Unlock()
		<-pace.C
	}
	return "", false
}

// sendKept makes one request. An error that is no *problem says nothing of the outcome.
func (n *node) sendKept(ctx context.Context, key string, e keptEntity, m message) (string, error) {
	url := fmt.Sprintf("http://%s/entities/%s/%s?timeout=%s", n.http, e.kind, e.id, loadTimeout)
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(m.body()))
	if err != nil {
		return "", err
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Idempotency-Key", key)
	answer, err := client.Do(r)
	if err != nil {
		return "", err
	}
	defer answer.Body.Close()
	raw, err := io.ReadAll(answer.Body)
	if err != nil {
		return "", err
	}
	if answer.StatusCode != http.StatusOK {
		p := &problem{}
		if err := json.Unmarshal(raw, p); err != nil {
			return "", fmt.Errorf("%d: %s", answer.StatusCode, raw)
		}
		return "", p
	}
	return string(bytes.TrimSpace(raw)), nil
}

// note tells whoever waits for a long run how far it is.
func (l *keptLoad) note(round int) {
	if round%50 == 0 && round > 0 {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.t.Logf("%s: %d rounds, %d answers", time.Since(l.begin).Round(time.Second), round, l.answers)
	}
}

// progress waits until so many more messages have been answered.
func (l *keptLoad) progress(more int) {
	l.t.Helper()
	count := func() (int, error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.answers, l.wrong
	}
	from, _ := count()
	eventually(l.t, fmt.Sprintf("%d more messages are answered", more), func() error {
		now, wrong := count()
		require.NoError(l.t, wrong, "an answer that no message should get")
		if now < from+more {
			return fmt.Errorf("%d are", now-from)
		}
		return nil
	})
}

// awaitWrites waits until every entity in use has acknowledged a write that was first sent after this call.
func (l *keptLoad) awaitWrites() {
	l.t.Helper()
	since := int64(time.Since(l.begin))
	isNewWrite := func(o porcupine.Operation) bool {
		command := o.Input.(message).command
		return o.Call > since && (command == "add" || command == "put")
	}
	eventually(l.t, "every entity acknowledges a write", func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		require.NoError(l.t, l.wrong, "an answer that no message should get")
		var stuck []error
		for kind := range keptModels {
			for i := range keptIDs {
				e := keptEntity{kind, keptID(l.answers/keptTurn, i)}
				if !slices.ContainsFunc(l.history[e], isNewWrite) {
					stuck = append(stuck, fmt.Errorf("%v has not; last error: %w", e, l.retried[e]))
				}
			}
		}
		return errors.Join(stuck...)
	})
}

// end waits for the last answers, looks at every entity once more, and judges all histories.
func (l *keptLoad) end() {
	l.t.Helper()
	l.stop()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		l.wg.Wait()
	}()
	eventually(l.t, "each message has its answer", func() error {
		select {
		case <-ended:
			return nil
		default:
			return errors.New("some wait")
		}
	})
	require.NoError(l.t, l.wrong, "an answer that no message should get")
	pace := time.NewTicker(loadPace)
	defer pace.Stop()
	var all []keptEntity
	for e := range l.history {
		all = append(all, e)
	}
	for _, e := range all {
		_, ok := l.insist(pace, l.clients, "last", e, message{command: "get"})
		require.True(l.t, ok)
	}
	for e, ops := range l.history {
		judgeKept(l.t, e, ops)
	}
	l.t.Logf("kept load: %d messages to %d entities, %d of them sent more than once", l.answers, len(all), l.again)
}

func judgeKept(t *testing.T, e keptEntity, ops []porcupine.Operation) {
	t.Helper()
	switch porcupine.CheckOperationsTimeout(keptModels[e.kind], ops, patience) {
	case porcupine.Unknown:
		t.Errorf("%v: %d messages could not be judged in time", e, len(ops))
	case porcupine.Illegal:
		t.Errorf("%v: no order of %d messages explains the answers:\n%s", e, len(ops), unexplained(e, ops))
	}
}

// unexplained lists the messages around the first one that fits nowhere behind the longest order that there is.
func unexplained(e keptEntity, ops []porcupine.Operation) string {
	_, info := porcupine.CheckOperationsVerbose(keptModels[e.kind], ops, patience)
	explained := map[int]bool{}
	for _, order := range info.PartialLinearizations()[0] {
		if len(order) > len(explained) {
			clear(explained)
			for _, i := range order {
				explained[i] = true
			}
		}
	}
	byCall := make([]int, len(ops))
	for i := range ops {
		byCall[i] = i
	}
	slices.SortFunc(byCall, func(a, b int) int { return int(ops[a].Call - ops[b].Call) })
	first := slices.IndexFunc(byCall, func(i int) bool { return !explained[i] })
	var out strings.Builder
	for _, i := range byCall[max(first-8, 0):min(first+9, len(ops))] {
		o, mark := ops[i], " "
		if !explained[i] {
			mark = "?"
		}
		fmt.Fprintf(&out, "%s client %d, %v to %v: %s → %s\n", mark, o.ClientId, time.Duration(o.Call),
			time.Duration(o.Return), o.Input.(message).body(), o.Output)
	}
	return out.String()
}

// The judge itself: what it must accept and what it must refuse.
func TestKeptModels(t *testing.T) {
	add, get := message{command: "add", value: 1}, message{command: "get"}
	put, cas := message{command: "put", value: 7}, message{command: "cas", value: 8, version: 1}
	remove := message{command: "delete"}
	type answered struct {
		m      message
		answer string
	}
	for name, c := range map[string]struct {
		kind string
		want bool
		ops  []answered
	}{
		"counted":   {"counter", true, []answered{{add, `{"value":1}`}, {add, `{"value":2}`}, {get, `{"value":2}`}}},
		"lost":      {"counter", false, []answered{{add, `{"value":1}`}, {get, `{"value":0}`}}},
		"doubled":   {"counter", false, []answered{{add, `{"value":1}`}, {add, `{"value":3}`}}},
		"reordered": {"counter", false, []answered{{add, `{"value":2}`}, {add, `{"value":1}`}}},
		"kept": {"kv", true, []answered{
			{get, `{"version":0,"doc":null}`}, {put, `{"version":1,"doc":7}`}, {cas, `{"version":2,"doc":8}`},
			{cas, `{"conflict":2}`}, {remove, `{"version":3,"doc":null}`}, {remove, `{"version":3,"doc":null}`},
		}},
		"a lost put": {"kv", false, []answered{{put, `{"version":1,"doc":7}`},
			{get, `{"version":0,"doc":null}`}}},
		"a lost delete": {"kv", false, []answered{{remove, `{"version":0,"doc":null}`},
			{get, `{"version":1,"doc":7}`}}},
		"another document": {"kv", false, []answered{{put, `{"version":1,"doc":7}`}, {get, `{"version":1,"doc":8}`}}},
		"a doubled put":    {"kv", false, []answered{{put, `{"version":1,"doc":7}`}, {get, `{"version":2,"doc":7}`}}},
		"a swap of the old": {"kv", false, []answered{
			{put, `{"version":1,"doc":7}`}, {put, `{"version":2,"doc":7}`}, {cas, `{"version":3,"doc":8}`},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			var ops []porcupine.Operation
			for i, o := range c.ops { // one after the other
				at := int64(2 * i)
				ops = append(ops, porcupine.Operation{Input: o.m, Output: o.answer, Call: at, Return: at + 1})
			}
			require.Equal(t, c.want, porcupine.CheckOperations(keptModels[c.kind], ops))
			if !c.want {
				require.Contains(t, unexplained(keptEntity{c.kind, "x"}, ops), "? client 0")
			}
		})
	}
}
