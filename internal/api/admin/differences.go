package admin

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/sharding"
)

const callSharedKeys = "shared-keys/1" // nothing → sharedKeys

// Views that are polled reuse a node's reply for sharedKeysTTL, and wait only briefly for a new one.
const sharedKeysTTL, sharedKeysTimeout = 10 * time.Second, 500 * time.Millisecond

type sharedKeys struct {
	Coordinator bool                          `cbor:"0,keyasint,omitempty"`
	Values      map[string]config.SharedValue `cbor:"1,keyasint"` // nil if the node has never answered
	asked       time.Time
}

// fileComparer finds the keys of node.toml whose effect depends on which node leads, or owns a shard.
type fileComparer struct {
	fanOut
	mu    sync.Mutex
	known map[sharding.Member]sharedKeys // replaced, and never changed
}

func newFileComparer(c Config) *fileComparer {
	c.Mux.Handle(callSharedKeys, func(context.Context, transport.Peer, []byte) ([]byte, error) {
		file := c.Reloaded()
		return cbor.Marshal(sharedKeys{Coordinator: c.Raft != nil, Values: config.Shared(file, c.Raft != nil)})
	})
	return &fileComparer{fanOut: newFanOut(c)}
}

// Differences returns the keys that differ among the running nodes, by name.
func (a *fileComparer) Differences(ctx context.Context) []spec.FileKeyView {
	differences, _ := compareFiles(a.gather(ctx, sharedKeysTTL, sharedKeysTimeout))
	return differences
}

// compareNow asks all nodes again, and also returns those that have never answered.
func (a *fileComparer) compareNow(ctx context.Context) ([]spec.FileKeyView, []sharding.NodeID) {
	return compareFiles(a.gather(ctx, 0, rpc.QueryTimeout))
}

func (a *fileComparer) gather(ctx context.Context, ttl, timeout time.Duration) map[sharding.NodeID]sharedKeys {
	a.mu.Lock()
	before := a.known
	a.mu.Unlock()
	asking, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout) // other callers reuse the result
	defer cancel()
	members := a.running()
	replies := make([]sharedKeys, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		replies[i] = before[m]
		if time.Since(replies[i].asked) < ttl {
			continue
		}
		wg.Go(func() {
			var reply sharedKeys
			if err := a.calls.Query(asking, m, callSharedKeys, nil, &reply); err == nil {
				replies[i] = reply
			}
			replies[i].asked = time.Now()
		})
	}
	wg.Wait()
	known, files := map[sharding.Member]sharedKeys{}, map[sharding.NodeID]sharedKeys{}
	for i, m := range members {
		known[m], files[m.Node] = replies[i], replies[i]
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.known = known
	return files
}

func compareFiles(files map[sharding.NodeID]sharedKeys) (differences []spec.FileKeyView, silent []sharding.NodeID) {
	nodes, required := slices.Sorted(maps.Keys(files)), map[string]bool{}
	for _, node := range nodes {
		if files[node].Values == nil {
			silent = append(silent, node)
		}
		for name, v := range files[node].Values {
			required[name] = required[name] || v.Required
		}
	}
	for _, name := range slices.Sorted(maps.Keys(required)) {
		var values []spec.FiledView
		for _, node := range nodes {
			if v, has := files[node].Values[name]; has || required[name] && files[node].Coordinator {
				values = append(values, spec.FiledView{Node: node, Value: v.Value})
			}
		}
		if slices.ContainsFunc(values, func(v spec.FiledView) bool { return v.Value != values[0].Value }) {
			differences = append(differences, spec.FileKeyView{Name: name, Values: values})
		}
	}
	return differences, silent
}
