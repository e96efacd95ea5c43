package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/seeded"
)

// Wallets have two indexes and a feed. After each step of the model, the indexes must show its state at once, or be
// unavailable. After each episode and after a restore, they must be available, and the feed's receiver must catch up.
// Meanwhile an operator has them built again.

var effectReceive = durable.Effect[[]durable.Change, bool]{Name: "receive"}

// receiver keeps the change with the greatest stamp for each state and entry.
type receiver struct {
	mu     sync.Mutex
	latest map[[2]string]durable.Change // by ID and key
}

func (r *receiver) apply(changes []durable.Change) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.latest == nil {
		r.latest = map[[2]string]durable.Change{}
	}
	for _, c := range changes {
		if item := [2]string{c.ID, c.Key}; c.Stamp > r.latest[item].Stamp {
			r.latest[item] = c
		}
	}
}

// present returns what exists and was delivered from a stamp on, ordered by ID and key.
func (r *receiver) present(firstStamp string) []durable.Change {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := slices.SortedFunc(maps.Values(r.latest), func(a, b durable.Change) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Key, b.Key))
	})
	return slices.DeleteFunc(all, func(c durable.Change) bool { return c.Deleted || c.Stamp < firstStamp })
}

// receive fails now and then, and may apply the changes much later all the same.
func (s *simulation) receive(ctx context.Context, _ string, changes []durable.Change) (bool, error) {
	if !sleepIn(ctx, seeded.N(100*time.Millisecond)) || seeded.N(10) == 0 {
		time.AfterFunc(seeded.N(20*time.Second), func() { s.model.receiver.apply(changes) })
		return false, errors.New("try again")
	}
	// For a part of each minute it refuses the entries, long enough for them to be set aside.
	isEntry := func(c durable.Change) bool { return c.Collection != "" }
	if time.Since(s.began)%time.Minute < 5*time.Second && slices.ContainsFunc(changes, isEntry) {
		return false, errors.New("the entry is invalid")
	}
	s.model.receiver.apply(changes)
	return true, nil
}

func defineWalletProjections(t *config.Type) {
	t.Indexes = map[string]any{"stamp": "-stamp", "orders": map[string]any{"on": "orders", "by": []any{"Stamp"}}}
	t.Feeds = map[string]any{"copy": effectReceive.Name}
}

// indexed returns a wallet as the indexes have it, without its cents.
func (w *walletModel) indexed(ctx context.Context, api *client.Client, stamp uint64) (got modelState, _ error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	r := spec.FindRequest{Type: walletType, Index: "stamp", Prefix: w.id}
	all, errAll := client.Call(ctx, api, spec.Count, r.Range())
	r.Equal = fmt.Sprintf("[%d]", stamp)
	equal, errEqual := client.Call(ctx, api, spec.Find, r)
	if all.Count == 1 && len(equal.Results) == 1 {
		got.Stamp = stamp
	} else if all.Count+len(equal.Results) > 0 {
		got.Stamp = math.MaxUint64
	}
	r.Index, r.Equal, r.Limit = "orders", "", keptOrders-1
	for {
		page, err := client.Call(ctx, api, spec.Find, r)
		for _, m := range page.Results {
			got.Orders += m.Key
		}
		r.After = page.Next
		if r.After == "" {
			return got, errors.Join(errAll, errEqual, err)
		}
	}
}

func (w *walletModel) checkIndexes(ctx context.Context) {
	want := modelState{Stamp: w.present().Stamp, Orders: w.present().Orders}
	if got, err := w.indexed(ctx, w.api(), want.Stamp); err == nil && got != want && w.s.ok() {
		w.failf("the indexes have %+v instead of %+v", got, want)
	}
}

func (w *walletModel) received(firstStamp string) modelState {
	var state durable.Change
	var orders strings.Builder
	for _, c := range w.s.model.receiver.present(firstStamp) {
		if c.ID == w.id && c.Collection == "" {
			state = c
		} else if c.ID == w.id {
			orders.WriteString(c.Key)
		}
	}
	if state.State == nil {
		return modelState{Orders: orders.String()}
	}
	return decodeWallet(state.State, state.Version, orders.String())
}

// awaitProjections compares all wallets. Only after a restore may the receiver have to discard anything.
func (m *simModel) awaitProjections(api *client.Client, restored bool) {
	m.mu.Lock()
	wallets := slices.Clone(m.wallets)
	m.mu.Unlock()
	for _, w := range wallets {
		m.s.await("the indexes and the feed of "+w.id, recoveryBound, func(ctx context.Context) error {
			_, want, err := w.inspect(ctx, api)
			indexed, errIndexes := w.indexed(ctx, api, want.Stamp)
			v, errFeeds := client.Call(ctx, api, spec.Feeds, spec.FeedsRequest{Type: walletType})
			if err := errors.Join(err, errIndexes, errFeeds); err != nil || len(v.Feeds) == 0 {
				return cmp.Or(err, errors.New("there is no feed"))
			}
			indexed.Cents = want.Cents
			received := w.received(v.Feeds[0].FirstStamp)
			if indexed != want || received != want || !restored && w.received("") != want {
				return fmt.Errorf("it has %+v, the indexes %+v, and the receiver %+v: %+v", want, indexed, received, v)
			}
			return nil
		})
	}
}

// rebuild resyncs the feed or changes an index. Either may fail.
func (w *walletModel) rebuild(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	set := func(name, keys string) error {
		value := fmt.Sprintf(`{ %s, show = ["unused%d"] }`, keys, w.s.model.newStamp())
		return client.Do(ctx, w.api(), spec.Set, spec.SetRequest{Name: "type.wallet.indexes." + name, Value: value})
	}
	var err error
	switch seeded.N(3) {
	case 0:
		err = client.Do(ctx, w.api(), spec.ResyncFeed, spec.ResyncRequest{Type: walletType, Feed: "copy"})
	case 1:
		err = set("stamp", `by = ["stamp"]`)
	default:
		err = set("orders", `on = "orders", by = ["Stamp"]`)
	}
	if err != nil {
		return "", errSkipped
	}
	return "done", nil
}
