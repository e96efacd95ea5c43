//go:build linux

package e2e

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	droverclient "github.com/droverhq/drover/client"
	"github.com/droverhq/drover/internal/testkit/seeded"
	"github.com/droverhq/drover/sharding"
)

const (
	serviceShards = 4
	shopPrice     = 7 // as in testdata/shop/shop.py
)

var serviceCounters = []string{"typescript", "python", "module"}

// A shop in Python and a counter of each kind of service run on three nodes, behind proxies that double calls. Shards
// move, code is swapped, and nodes and services are killed. The routing client loses and doubles no write, and the shop
// keeps its money and its stock.
func TestServicesThroughFaults(t *testing.T) {
	skipIfShort(t)
	processes := []*serviceProcess{
		startService(t, "python3", "testdata/shop/shop.py"),
		startService(t, "node", "../sdk/typescript/conformance/service.js"),
		startService(t, "python3", "../sdk/python/conformance/service.py"),
	}
	shop := newDoubler(processes[0])
	code := map[string][2]string{"module": {
		absolute(t, "../sdk/assemblyscript/conformance/conformance.wasm"),
		absolute(t, "../sdk/rust/conformance/conformance.wasm"),
	}}
	for name, d := range map[string]*doubler{
		"order": shop, "stock": shop, "account": shop,
		"typescript": newDoubler(processes[1]), "python": newDoubler(processes[2]),
	} {
		code[name] = [2]string{d.listen(t), d.listen(t)}
	}
	c := serviceCluster(t, code)
	l := startServiceLoad(t, c)

	for round := range *rounds {
		l.progress()
		for _, name := range []string{"order", "typescript", "module"} {
			n, to := c.nodes[seeded.N(3)], c.nodes[seeded.N(3)]
			path := fmt.Sprintf("/cluster/shards/%s/%d/move?node=%s", name, seeded.N(serviceShards), to.name)
			if err := n.do(http.MethodPost, path, nil, nil); err != nil {
				t.Logf("no move: %v", err) // the shard may be moving already
			}
		}
		l.progress()
		for _, name := range []string{"order", "python", "module"} {
			eventually(t, "the code of "+name+" is swapped", func() error {
				to := code[name][(round+1)%2]
				swap := exec.Command(drover, "service", "swap", name, to, "--address", c.nodes[0].http)
				if out, err := swap.CombinedOutput(); err != nil {
					return fmt.Errorf("%w: %s", err, out)
				}
				return nil
			})
		}
		l.progress()
		p := processes[round%len(processes)]
		p.kill()
		p.start()
		l.progress()
		n := c.nodes[round%3]
		n.kill()
		n.start()
		n.awaitReady()
	}
	l.progress()
	l.stop()
	l.judgeCounters()
	l.judgeShop(shop)
}

// The service in README.md runs as it stands, and its state survives a kill of both processes.
func TestServiceOfTheReadme(t *testing.T) {
	beside(t)
	_, source, _ := strings.Cut(read(t, "../README.md"), "```python\n")
	source, _, _ = strings.Cut(source, "```")
	p := startService(t, "python3", "-c", source)
	n := newCluster(t, append(slices.Clone(quick), "type.counter.persistence=embedded", "type.counter.entity=http",
		"type.counter.url=http://"+p.address)...).start("a")[0]
	for want := 1; want <= 2; want++ {
		var count int
		n.must(http.MethodPost, "/entities/counter/ada", []byte(`{"add":{"item":"tea"}}`), &count)
		require.Equal(t, want, count)
		if want == 1 {
			p.kill()
			n.kill()
			p.start()
			n.start()
			n.awaitReady()
		}
	}
}

func absolute(t *testing.T, path string) string {
	path, err := filepath.Abs(path)
	require.NoError(t, err)
	return path
}

// serviceCluster starts three nodes with a type for each pair of URLs or modules.
func serviceCluster(t *testing.T, code map[string][2]string) *cluster {
	text := shipped(t)
	for name, pair := range code {
		keys := fmt.Sprintf("entity = \"http\"\nurl = %q\nservice.allow = [%q]", pair[0], pair[1])
		if filepath.Ext(pair[0]) == ".wasm" {
			keys = fmt.Sprintf("entity = \"wasm\"\nservice.module = %q\nservice.budget = \"5s\"", pair[0])
		}
		text += fmt.Sprintf("\n[[type]]\nname = %q\nshards = %d\nplace = \"eager\"\npersistence = \"embedded\"\n"+
			"standby = 2\nmin_replicas = 2\n%s\n", name, serviceShards, keys)
	}
	config := filepath.Join(t.TempDir(), "node.toml")
	require.NoError(t, os.WriteFile(config, []byte(text), 0o600))
	return keepers(t, quick, func(n *node) { n.config = config })
}

// serviceLoad places orders and adds to counters. The client retries under its keys, so every call must succeed.
type serviceLoad struct {
	t      *testing.T
	client *droverclient.Client
	stop   func()
	orders atomic.Int64
	acked  [4]atomic.Int64 // by counter type, and then orders

	mu      sync.Mutex
	history map[[2]string][]porcupine.Operation // by type and id
}

const (
	shopBuyers, shopItems = 8, 4
	shopMoney, shopStock  = 40 * shopPrice, 70 // of each, so that some orders fail for either
)

func startServiceLoad(t *testing.T, c *cluster) *serviceLoad {
	routing, err := droverclient.New(droverclient.Config{
		Addresses: []string{c.nodes[0].http, c.nodes[1].http, c.nodes[2].http},
	})
	require.NoError(t, err)
	t.Cleanup(func() { routing.Close() })
	l := &serviceLoad{t: t, client: routing, history: map[[2]string][]porcupine.Operation{}}
	for i := range shopBuyers {
		require.NoError(t, l.call("account", fmt.Sprint("buyer-", i), "put", shopMoney*(1+i%2*100), nil))
	}
	for i := range shopItems {
		require.NoError(t, l.call("stock", fmt.Sprint("item-", i), "put", shopStock*(1+i%2*1000), nil))
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	l.stop = func() { cancel(); wg.Wait() }
	t.Cleanup(l.stop)
	began := time.Now()
	for caller := range 16 {
		wg.Go(func() {
			pace := time.NewTicker(10 * loadPace)
			defer pace.Stop()
			for kind := caller % len(l.acked); ctx.Err() == nil && !t.Failed(); <-pace.C {
				if kind == len(serviceCounters) {
					l.order()
				} else {
					l.add(caller, serviceCounters[kind], began)
				}
				l.acked[kind].Add(1)
			}
		})
	}
	return l
}

func (l *serviceLoad) call(typeName, id, command string, message, reply any) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return l.client.Call(ctx, sharding.TypeName(typeName), id, map[string]any{command: message}, reply)
}

func (l *serviceLoad) order() {
	assert.NoError(l.t, l.call("order", fmt.Sprint(l.orders.Add(1)), "place", map[string]string{
		"buyer": fmt.Sprint("buyer-", seeded.N(shopBuyers)), "item": fmt.Sprint("item-", seeded.N(shopItems)),
	}, nil))
}

func (l *serviceLoad) add(caller int, typeName string, began time.Time) {
	id, called := fmt.Sprint(seeded.N(5)), time.Since(began)
	var value int64
	assert.NoError(l.t, l.call(typeName, id, "add", 1, &value), typeName)
	o := porcupine.Operation{
		ClientId: caller, Input: op{}, Output: result{value: value},
		Call: int64(called), Return: int64(time.Since(began)),
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.history[[2]string{typeName, id}] = append(l.history[[2]string{typeName, id}], o)
}

// progress waits for more replies of each kind.
func (l *serviceLoad) progress() {
	l.t.Helper()
	for kind := range l.acked {
		want := l.acked[kind].Load() + 5
		eventually(l.t, "the load goes on", func() error {
			if l.t.Failed() {
				l.t.FailNow()
			}
			if l.acked[kind].Load() < want {
				return fmt.Errorf("that of kind %d does not", kind)
			}
			return nil
		})
	}
}

func (l *serviceLoad) judgeCounters() {
	for counter, ops := range l.history {
		assert.Equal(l.t, porcupine.Ok, porcupine.CheckOperationsTimeout(counterModel(0), ops, patience),
			"%s\n%s", counter, describe(ops))
		var value int
		require.NoError(l.t, l.call(counter[0], counter[1], "get", nil, &value))
		assert.Equal(l.t, len(ops), value, counter)
	}
}

func (l *serviceLoad) judgeShop(proxy *doubler) {
	t := l.t
	show := func(typeName, id string) (s struct {
		Amount int
		Status string
	}) {
		require.NoError(t, l.call(typeName, id, "show", nil, &s))
		return s
	}
	ended := map[string]int{}
	for i := range l.orders.Load() {
		id := fmt.Sprint(i + 1)
		var status string
		eventually(t, "order "+id+" ends", func() error {
			if status = show("order", id).Status; status == "open" || status == "" {
				return fmt.Errorf("it is %q", status)
			}
			return nil
		})
		ended[status]++
		proxy.mu.Lock()
		assert.Len(t, proxy.effects[id], map[string]int{"shipped": 1}[status], "keys of the effects of order %s", id)
		proxy.mu.Unlock()
	}
	spent, sold := 0, 0
	for i := range shopBuyers {
		spent += shopMoney*(1+i%2*100) - show("account", fmt.Sprint("buyer-", i)).Amount
	}
	for i := range shopItems {
		sold += shopStock*(1+i%2*1000) - show("stock", fmt.Sprint("item-", i)).Amount
	}
	t.Logf("orders: %v; adds: %d", ended, l.acked[0].Load()+l.acked[1].Load()+l.acked[2].Load())
	assert.Positive(t, sold)
	assert.Equal(t, ended["shipped"], sold)
	assert.Equal(t, sold*shopPrice, spent)
	assert.Equal(t, spent, show("account", "shop").Amount)
}
