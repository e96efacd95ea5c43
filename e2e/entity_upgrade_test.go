//go:build linux

package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	goservice "github.com/droverhq/drover/durable/service"
	"github.com/droverhq/drover/internal/api/spec"
)

// price is a state and an entry. Version 1 has stored Euros, and version 2 stores Cents.
type price struct {
	Euros int `json:",omitempty"`
	Cents int `json:",omitempty"`
}

// priceItem names a state, or with Key an entry.
type priceItem struct{ ID, Key string }

// prices is a board with as many other states as it has entries, and the receiver of their feed.
type prices struct {
	*board
	items []priceItem
	cents []int // what a read of each must show
	// onFuse, if it is set, is called once, when the entry with fuseEuros is upgraded.
	onFuse atomic.Pointer[func()]

	mu       sync.Mutex
	received map[priceItem]receivedPrice
}

type receivedPrice struct {
	stamp string
	price price
}

const fuseEuros = 1000

// All states of a type and the entries of a large entity are upgraded under writes and through a kill, with flat
// memory. The indexes and the feed's receiver then have what reads show. -e2e.entries sets the number of each.
func TestLargeEntityUpgrade(t *testing.T) {
	beside(t)
	p, n := &prices{board: newBoard(t), received: map[priceItem]receivedPrice{}}, *boardEntries
	p.shard = 1 // of 2
	p.serve(1)
	p.startCluster("embedded")
	for name, value := range map[string]string{
		"indexes.states": `{ by = ["Cents"], show = ["Cents"] }`,
		"indexes.cards":  `{ on = "cards", by = ["Cents"], show = ["Cents"] }`,
		"feeds.copy":     "receive",
	} {
		eventually(t, name+" is set", func() error {
			return exec.Command(drover, "cluster", "set", "type.board."+name, value, "--address", p.nodes[0].http).Run()
		})
	}
	p.run(os.DevNull, "entity", "import", "board", p.writeImport(n))
	p.serve(2)

	owner := p.owner()
	p.nodes = append(slices.DeleteFunc(slices.Clone(p.nodes), func(n *node) bool { return n == owner }), owner)
	process := owner.cmd.Process
	p.onFuse.Store(new(func() { process.Kill() }))
	peak, began := sampleMemory(t, &p.pids), time.Now()
	stop := p.write()
	p.upgrade()
	written := stop()
	require.Nil(t, p.onFuse.Load(), "the owner was not killed")
	owner.awaitEnd()
	p.start(owner)
	took := time.Since(began)

	p.compare()
	memory := peak()
	t.Logf("%d states and %d entries: upgraded in %.1f s beside %d writes, compared in %.1f s; the largest node had "+
		"%d MiB", n+1, n, took.Seconds(), written, (time.Since(began) - took).Seconds(), memory>>20)
	if !*raced {
		assert.Less(t, memory, int64(boardNodeMemory))
	}
	totals, versions := p.upgrade("--dry-run")
	assert.Equal(t, map[string]int{"upgraded": 0, "unchanged": n + 1, "rejected": 0, "entries": 0}, totals)
	assert.Equal(t, []spec.StateVersionView{{Version: 2, Before: n + 1, After: n + 1}}, versions)
}

// serve replaces the service. Its command "add" adds cents to the state or to an entry, and replies with the sum.
func (p *prices) serve(version int) {
	cards := durable.Collection[price]{Name: "cards"}
	add := func(s *price, t *durable.Turn, m priceChange) (int, error) {
		if m.Key == "" {
			s.Cents += m.Cents
			return s.Cents, nil
		}
		card, _ := cards.Get(t, m.Key)
		cards.Update(t, m.Key, price{Cents: card.Cents + m.Cents})
		return card.Cents + m.Cents, nil
	}
	parts := []durable.Part[price]{
		durable.On(durable.Command[price, priceChange, int]{Name: "add"}, add),
		durable.Outside[price](durable.Effect[[]durable.Change, bool]{Name: "receive"}, p.receive),
	}
	if version == 2 {
		parts = append(parts,
			durable.From[price](1, func(old price) price { return price{Cents: 100 * old.Euros} }),
			durable.FromEntry[price](cards, func(old price) (price, bool) {
				if old.Euros == fuseEuros {
					if blow := p.onFuse.Swap(nil); blow != nil {
						(*blow)()
					}
				}
				return price{Cents: 100 * old.Euros}, old.Euros != 0
			}))
	}
	handler, err := goservice.NewHandler(durable.New("board", durable.Options[price]{Version: version}, parts...))
	require.NoError(p.t, err)
	p.handler.Store(&handler)
}

type priceChange struct {
	Key   string
	Cents int
}

func (p *prices) receive(_ context.Context, _ string, changes []durable.Change) (bool, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range changes {
		got, item := receivedPrice{stamp: c.Stamp}, priceItem{c.ID, c.Key}
		if err := json.Unmarshal(slices.Concat(c.State, c.Value), &got.price); err != nil {
			return false, err
		}
		if c.Stamp > p.received[item].stamp {
			p.received[item] = got
		}
	}
	return true, nil
}

// writeImport writes the items in version 1, and returns the file.
func (p *prices) writeImport(n int) string {
	file, err := os.Create(filepath.Join(p.t.TempDir(), "prices.jsonl"))
	require.NoError(p.t, err)
	defer file.Close()
	w := bufio.NewWriter(file)
	for i := range 2*n + 1 {
		item, euros := priceItem{ID: p.id}, 1+i%100
		switch {
		case i > n:
			item.ID = fmt.Sprint("s", i)
		case i > 0:
			item.Key = cardKey(i)
		}
		if i == n/2 {
			euros = fuseEuros
		}
		if item.Key == "" {
			fmt.Fprintf(w, `{"id":%q,"version":1,"state":{"Euros":%d}}`+"\n", item.ID, euros)
		} else {
			fmt.Fprintf(w, `{"id":%q,"collection":"cards","key":%q,"value":{"Euros":%d}}`+"\n",
				item.ID, item.Key, euros)
		}
		p.items, p.cents = append(p.items, item), append(p.cents, 100*euros)
	}
	require.NoError(p.t, w.Flush())
	return file.Name()
}

// write adds to random items until stop is called, which returns the number of writes. Each reply is a read.
func (p *prices) write() (stop func() int) {
	ctx, cancel := context.WithCancel(p.t.Context())
	writes, random := 0, rand.New(rand.NewPCG(1, 2))
	var writer sync.WaitGroup
	writer.Go(func() {
		for ; ctx.Err() == nil; writes++ {
			i, sum := random.IntN(len(p.items)), 0
			if p.cents[i] == 100*fuseEuros {
				continue
			}
			keyed := durable.WithKey(p.t.Context(), fmt.Sprint("add-", writes))
			message := map[string]priceChange{"add": {p.items[i].Key, 1}}
			for p.client.Call(keyed, "board", p.items[i].ID, message, &sum) != nil && keyed.Err() == nil {
				<-time.After(20 * time.Millisecond)
			}
			p.cents[i]++
			if keyed.Err() != nil || !assert.Equal(p.t, p.cents[i], sum, p.items[i]) {
				return
			}
		}
	})
	p.t.Cleanup(writer.Wait)
	return func() int {
		cancel()
		writer.Wait()
		return writes
	}
}

// upgrade runs the command, and returns its summary.
func (p *prices) upgrade(flags ...string) (map[string]int, []spec.StateVersionView) {
	output := filepath.Join(p.t.TempDir(), "summary")
	p.run(output, append([]string{"entity", "upgrade", "board", "--json"}, flags...)...)
	text, err := os.ReadFile(output)
	require.NoError(p.t, err)
	var summary struct {
		Totals   map[string]int
		Versions []spec.StateVersionView
	}
	require.NoError(p.t, json.Unmarshal(text, &summary))
	return summary.Totals, summary.Versions
}

// compare requires that both indexes have exactly the items, and that the receiver gets them.
func (p *prices) compare() {
	indexed, matches := make(map[priceItem]int, len(p.items)), 0
	for _, index := range []string{"states", "cards"} {
		for after, more := "", true; more; more = after != "" {
			var page struct {
				Results []struct {
					priceItem
					Fields price
				}
				Next string
			}
			path := "/indexes/board/" + index + "?limit=1000&after=" + url.QueryEscape(after)
			eventually(p.t, "a page of the index", func() error { return p.nodes[0].get(path, &page) })
			for _, m := range page.Results {
				indexed[m.priceItem] = m.Fields.Cents
			}
			matches, after = matches+len(page.Results), page.Next
		}
	}
	require.Equal(p.t, len(p.items), matches)
	for i, item := range p.items {
		require.Equal(p.t, p.cents[i], indexed[item], item)
		p.await("the receiver has "+item.ID+" "+item.Key, func() bool {
			p.mu.Lock()
			defer p.mu.Unlock()
			return p.received[item].price == price{Cents: p.cents[i]}
		})
	}
}
