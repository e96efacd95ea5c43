// Package workertest tests a worker's handler without a node. A [Kit] runs the handler in a real [worker.Worker], and
// takes the place of the cluster and of the lease's clock:
//
//	kit := workertest.New(t, 12, worker.Config{Handle: poll})
//	run := kit.Grant(3)
//	run.WaitLoad("cost", 100)
//	if result := run.HandOff(); result.Err != nil {
//		t.Fatal(result.Err)
//	}
//
// Call its methods from the test's goroutine. They fail the test if the handler does not do what they wait for. In a
// bubble of [testing/synctest], the handler's own timers take no real time either.
package workertest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/internal/worker/holder"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/worker"
)

const (
	lease = 10 * time.Second
	// firstEpoch is as large as a real one, which is at least a time in milliseconds.
	firstEpoch = 1_800_000_000_000
	maxName    = 253  // bytes
	maxData    = 4096 // bytes
)

// Kit is one worker and the cluster that it calls.
type Kit struct {
	// Worker is for testing requests, with [worker.Worker.Acquire]. Do not run it.
	Worker *worker.Worker
	// Timeout bounds each wait for the handler. The default is 10 seconds.
	Timeout time.Duration

	t        testing.TB
	config   worker.Config
	driver   holder.Driver
	shards   uint32
	numbers  map[string]sharding.ShardID // by name; nil unless the type is named
	epoch    uint64                      // the last one given out
	revision uint64
	unseen   []*Run // those whose results the test has not got

	// mu guards what handlers touch: runs, and the fields of a Run that say so. It is taken after the worker's lock.
	mu   sync.Mutex
	runs map[sharding.ShardID]*Run // those that have not ended
}

// New returns a kit for a type with so many numbered shards. Only Config.Handle is required. The kit ignores Health and
// the settings for connections. When the test ends, it stops the handlers that are left, and waits for them. It
// then fails the test for each error of a handler that no [Result] has shown.
func New(t testing.TB, shards int, config worker.Config) *Kit {
	t.Helper()
	if shards < 1 || shards > sharding.MaxShards {
		t.Fatalf("a type cannot have %d shards: want 1 to %d", shards, sharding.MaxShards)
	}
	if config.Handle == nil {
		t.Fatalf("the kit needs a handler: set Config.Handle")
	}
	k := &Kit{
		Timeout: 10 * time.Second, t: t, config: config, shards: uint32(shards), epoch: firstEpoch,
		runs: map[sharding.ShardID]*Run{},
	}
	w, err := worker.New(worker.Config{
		Addresses: []string{"node.invalid:80"}, Type: cmp.Or(config.Type, "test"), Name: cmp.Or(config.Name, "test"),
		Handle: k.handle, OnChange: config.OnChange, Prepare: config.Prepare, Keep: config.Keep, Linger: config.Linger,
		Logger: config.Logger,
	})
	if err != nil {
		t.Fatalf("%v", err)
	}
	k.Worker, k.driver = w, holder.Drive(w)
	t.Cleanup(k.close)
	return k
}

// NewNamed is [New] for a type with named shards.
func NewNamed(t testing.TB, config worker.Config) *Kit {
	t.Helper()
	k := New(t, sharding.MaxShards, config)
	k.numbers = map[string]sharding.ShardID{}
	return k
}

// Grant gives the worker a shard with a new epoch, and waits until the handler is called.
func (k *Kit) Grant(shard sharding.ShardID) *Run {
	k.t.Helper()
	return k.start(k.numbered(shard), granted)
}

// GrantName is [Kit.Grant] for a named shard. Its data is encoded as JSON.
func (k *Kit) GrantName(name string, data any) *Run {
	k.t.Helper()
	return k.start(k.named(name, data), granted)
}

// Prepare begins to move a shard to the worker, and waits until the handler is called. It needs Config.Prepare.
// [Run.Grant] completes the move, and [Run.Abort] calls it off.
func (k *Kit) Prepare(shard sharding.ShardID) *Run {
	k.t.Helper()
	return k.start(k.numbered(shard), preparing)
}

// PrepareName is [Kit.Prepare] for a named shard. Its data is encoded as JSON.
func (k *Kit) PrepareName(name string, data any) *Run {
	k.t.Helper()
	return k.start(k.named(name, data), preparing)
}

// Expire lets the worker's lease expire, which loses all its shards, and waits until their handlers have returned.
func (k *Kit) Expire() {
	k.t.Helper()
	runs := k.active()
	for _, r := range runs {
		r.stop(Expired, unlisted)
	}
	k.driver.Disconnect(lease)
	for _, r := range runs {
		r.awaitEnd()
	}
}

func (k *Kit) close() {
	k.t.Helper()
	defer k.driver.Close()
	runs := slices.DeleteFunc(k.active(), func(r *Run) bool { return r.stuck })
	for _, r := range runs {
		r.withdraw()
	}
	for _, r := range runs {
		r.awaitEnd()
	}
	var failures []string
	for _, r := range k.unseen {
		if r.ended && r.result.Err != nil {
			failures = append(failures, r.describeEnd()+", and the test has not checked its result")
		}
	}
	k.unseen = nil
	if len(failures) > 0 {
		k.t.Fatalf("%s", strings.Join(failures, "\n"))
	}
}

func (k *Kit) active() []*Run {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.SortedFunc(maps.Values(k.runs), func(a, b *Run) int { return cmp.Compare(a.id, b.id) })
}

func (k *Kit) numbered(shard sharding.ShardID) *Run {
	k.t.Helper()
	if k.numbers != nil {
		k.t.Fatalf("the type's shards have names: give a name, not the number %d", shard)
	}
	if uint32(shard) >= k.shards {
		k.t.Fatalf("the type has no shard %d: want 0 to %d", shard, k.shards-1)
	}
	return &Run{kit: k, id: shard, name: strconv.Itoa(int(shard))}
}

func (k *Kit) named(name string, data any) *Run {
	k.t.Helper()
	if k.numbers == nil {
		k.t.Fatalf("the type's shards have numbers: give a number, or use NewNamed for %.40q", name)
	}
	hidden := func(r rune) bool { return !unicode.IsGraphic(r) && !unicode.Is(unicode.Join_Control, r) }
	printable := utf8.ValidString(name) && !strings.ContainsFunc(name, hidden)
	if name == "" || len(name) > maxName || !printable || strings.TrimSpace(name) != name {
		k.t.Fatalf("%.40q is not a valid name: want 1 to %d printable bytes, without spaces around them", name, maxName)
	}
	encoded, err := encode(data)
	if err != nil {
		k.t.Fatalf("the data of shard %s is not JSON: %v", name, err)
	}
	if len(encoded) > maxData {
		k.t.Fatalf("the data of shard %s has %d bytes: want at most %d", name, len(encoded), maxData)
	}
	if _, known := k.numbers[name]; !known {
		k.numbers[name] = sharding.ShardID(len(k.numbers))
	}
	return &Run{kit: k, id: k.numbers[name], name: name, data: encoded}
}

// encode returns compact JSON in which HTML is not escaped, as a node does.
func encode(data any) (json.RawMessage, error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(data)
	return bytes.TrimSpace(text.Bytes()), err
}

func (k *Kit) start(r *Run, in list) *Run {
	k.t.Helper()
	if in == preparing && !k.config.Prepare {
		k.t.Fatalf("the worker does not prepare shards: set Config.Prepare, or grant the shard")
	}
	if slices.ContainsFunc(k.active(), func(other *Run) bool { return other.id == r.id }) {
		k.t.Fatalf("shard %s already has a handler: hand it off, or wait for its end", r.name)
	}
	r.assign(in)
	r.ready = !k.config.Prepare
	k.unseen = append(k.unseen, r)
	k.mu.Lock()
	k.runs[r.id] = r
	k.mu.Unlock()
	r.await("started", "an earlier one may still run", func() bool { return r.shard != nil })
	return r
}

// answer notes what a call reports, and returns the reply.
func (k *Kit) answer(call workerapi.Call) workerapi.Reply {
	runs := k.active()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.revision++
	reply := workerapi.Reply{
		State: workerapi.Up, Revision: k.revision, Shards: k.shards, LeaseMS: lease.Milliseconds(),
		Named: k.numbers != nil,
	}
	lists := map[list]*[]workerapi.Grant{preparing: &reply.Prepare, granted: &reply.Run, stopping: &reply.Stop}
	for _, r := range runs {
		r.observe(&call)
		if r.list == unlisted {
			continue
		}
		*lists[r.list] = append(*lists[r.list], r.grant)
		if reply.Named {
			reply.Names = append(reply.Names, workerapi.Description{Grant: r.grant, Name: r.name, Data: r.data})
		}
	}
	return reply
}
