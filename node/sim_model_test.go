package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/testkit/seeded"
	"github.com/droverhq/drover/sharding"
)

// The reference model of an entity is the list of all states that it has had. One goroutine works on each wallet while
// the faults go on. It picks a step from walletSteps, derives the expected state from the list, and compares that with
// the stored one. A repair may be refused, but it must never do anything other than what it reports.
//
// To add a feature, extend modelState if it stores something new, and add a step in sim_repairs_test.go.
//
// Commands have idempotency keys, so their outcome is always known. A repair has none. After an error, the wallet may
// take either outcome at any later time, so the goroutine goes on with a new wallet.

// modelState is a state of a wallet, whatever version stores it. The zero value is the absence of a state.
type modelState struct {
	Stamp  uint64
	Cents  int64
	Orders string // the keys of its collection, in order
}

// after returns the state after an order.
func (s modelState) after(o walletOrder) modelState {
	keys := append(slices.Collect(slices.Chunk([]byte(s.Orders), orderKeySize)), []byte(orderKey(o.Stamp)))
	slices.SortFunc(keys, bytes.Compare)
	return modelState{o.Stamp, s.Cents + 100*o.Euros, string(bytes.Join(keys[max(len(keys)-keptOrders, 0):], nil))}
}

// modelWrite is an entry in the list.
type modelWrite struct {
	modelState
	by      string    // a release, or the kind of repair
	written time.Time // by the entity's clock; zero if it is unknown
	// The write was committed between began and acknowledged, by the simulation's clock.
	began, acknowledged time.Time
}

// never is when a write with an unknown outcome is acknowledged.
var never = time.Unix(math.MaxInt32, 0)

// walletModel is one wallet.
type walletModel struct {
	s      *simulation
	id     string
	writes []modelWrite // begins with the absence of a state
	purged int          // the index of the last purge: the history has no state before it
	purges []modelWrite // every attempt; acknowledged is never unless it has purged something
	stored spec.EntityView
}

func (w *walletModel) present() modelState { return w.writes[len(w.writes)-1].modelState }

// simModel is all wallets of a run.
type simModel struct {
	s *simulation
	// incomplete reports whether one node lacks the setting history.
	incomplete bool
	release    int // the newest one that may be active
	deployedIn int // the episode that began to deploy it; two deployments at once could overtake each other

	receiver  receiver // of their feed
	documents documentModel

	mu       sync.Mutex
	stamps   uint64
	wallets  []*walletModel
	outcomes map[string]int // by step and outcome
}

const (
	modelWallets = 2
	modelPause   = 4 * time.Second // the longest between two steps on a wallet
)

func (m *simModel) newStamp() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stamps++
	return m.stamps
}

func (m *simModel) newWallet() *walletModel {
	m.mu.Lock()
	defer m.mu.Unlock()
	w := &walletModel{s: m.s, id: fmt.Sprintf("w%d.", len(m.wallets)), writes: make([]modelWrite, 1)}
	m.wallets = append(m.wallets, w)
	return w
}

// start works on the wallets until stop is called, which waits for the present steps.
func (m *simModel) start() (stop func()) {
	ctx, cancel := context.WithCancel(m.s.ctx)
	var workers sync.WaitGroup
	workers.Go(func() { m.writeDocuments(ctx) })
	for range modelWallets {
		workers.Go(func() {
			for w := m.newWallet(); sleepIn(ctx, time.Millisecond+seeded.N(modelPause)); {
				if !w.step(walletSteps[seeded.N(len(walletSteps))]) {
					w = m.newWallet()
				}
			}
		})
	}
	return func() {
		cancel()
		workers.Wait()
	}
}

// errSkipped is returned by a step that has changed nothing, because it does not apply or could not read.
var errSkipped = errors.New("skipped")

// walletStep changes a wallet and its model, and returns the outcome. After another error than errSkipped, the model's
// last write may or may not happen.
type walletStep struct {
	name string
	run  func(w *walletModel, ctx context.Context) (outcome string, err error)
}

// step reports whether the wallet's state is still known.
func (w *walletModel) step(step walletStep) bool {
	ctx, cancel := context.WithTimeout(w.s.ctx, transferTimeout)
	defer cancel()
	outcome, err := step.run(w, ctx)
	w.s.logf("MODEL %s on %s: %s, error %v; expecting %+v", step.name, w.id, outcome, err, w.present())
	if err != nil {
		return errors.Is(err, errSkipped)
	}
	m := w.s.model
	m.mu.Lock()
	m.outcomes[step.name+" "+outcome]++
	m.mu.Unlock()
	var got modelState
	w.s.await("inspection of "+w.id, transferTimeout, func(ctx context.Context) (err error) {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		w.stored, got, err = w.inspect(ctx, w.api())
		return err
	})
	if w.s.ok() && got != w.present() {
		w.failf("after %s (%s) it has %+v, and should have %+v", step.name, outcome, got, w.present())
	}
	w.checkIndexes(ctx)
	if last := &w.writes[len(w.writes)-1]; last.written.IsZero() {
		last.written, _ = time.Parse(time.RFC3339, w.stored.Written) // absent without a history
	}
	return w.s.ok()
}

// inspect reads the state and the collection of the wallet.
func (w *walletModel) inspect(ctx context.Context, api *client.Client) (spec.EntityView, modelState, error) {
	v, err := client.Call(ctx, api, spec.InspectEntity, spec.EntityRequest{Type: walletType, ID: w.id})
	if err != nil {
		return v, modelState{}, err
	}
	r := spec.EntriesRequest{Type: walletType, ID: w.id, Collection: walletOrders.Name}
	page, err := client.Call(ctx, api, spec.Entries, r)
	var orders []byte
	for _, e := range page.Entries {
		orders = append(orders, e.Key...)
	}
	return v, decodeWallet(v.State, v.Version, string(orders)), err
}

var walletType = sharding.TypeName(simWallets)

// decodeWallet returns an impossible state if the text is no wallet.
func decodeWallet(text json.RawMessage, version int, orders string) modelState {
	var w simWallet
	if text != nil && (json.Unmarshal(text, &w) != nil || w.Stamp == 0) {
		return modelState{Stamp: math.MaxUint64}
	}
	return modelState{w.Stamp, w.Amount * centsPerUnit(version), orders}
}

func (w *walletModel) failf(format string, args ...any) {
	var writes []string
	for _, x := range w.writes[max(0, len(w.writes)-12):] {
		writes = append(writes, fmt.Sprintf("%+v by %s at %s", x.modelState, x.by, x.written.Format(time.RFC3339Nano)))
	}
	w.s.failf("wallet %s: %s; its last writes: %q", w.id, fmt.Sprintf(format, args...), writes)
}

// api returns the client of some node, which may be down.
func (w *walletModel) api() *client.Client { return w.s.machines[seeded.N(len(w.s.machines))].api }

// commands sends several additions at once, so that they share calls of the service. One command may be a deletion.
// The receipts name the state that each command has found, and must form one chain.
func (w *walletModel) commands(ctx context.Context, deletes bool) (string, error) {
	type call struct {
		order   walletOrder // its stamp is 0 for the deletion
		receipt walletReceipt
	}
	calls, began := make([]call, 1+seeded.N(5)), time.Now()
	for i := range calls {
		calls[i].order = walletOrder{w.s.model.newStamp(), 1 + seeded.N[int64](9)}
	}
	if deletes && w.present() != (modelState{}) {
		calls = slices.Insert(calls, len(calls)-seeded.N(2), call{})
	}
	var callers sync.WaitGroup
	for i := range calls {
		callers.Go(func() { calls[i].receipt = w.ask(ctx, calls[i].order) })
		sleepIn(ctx, time.Millisecond)
	}
	if callers.Wait(); !w.s.ok() {
		return "", errSkipped
	}
	for len(calls) > 0 {
		now := w.present()
		i := slices.IndexFunc(calls, func(c call) bool {
			return modelState{c.receipt.Stamp, c.receipt.Cents, c.receipt.Orders} == now
		})
		if i < 0 {
			w.failf("no command has found its state %+v: %+v", now, calls)
			return "", errSkipped
		}
		c := calls[i]
		write := modelWrite{by: c.receipt.Release, written: c.receipt.Now, began: began, acknowledged: time.Now()}
		if c.order.Stamp != 0 {
			write.modelState = now.after(c.order)
		}
		w.writes, calls = append(w.writes, write), slices.Delete(calls, i, i+1)
	}
	return "done", nil
}

// ask retries a command with one key until it has the receipt.
func (w *walletModel) ask(ctx context.Context, o walletOrder) walletReceipt {
	command := cmdAdd
	if o.Stamp == 0 {
		command = cmdClose
	}
	ctx = durable.WithKey(ctx, fmt.Sprint("order-", w.s.model.newStamp()))
	for {
		try, cancel := context.WithTimeout(ctx, 3*time.Second)
		receipt, err := command.Ask(try, w.s.bank.routed, simWallets.Ref(w.id), o)
		cancel()
		if err == nil || !w.s.ok() {
			return receipt
		}
		if !retryable(err) || ctx.Err() != nil {
			w.failf("%s: %v", command.Name, err)
		}
		sleepIn(ctx, seeded.N(500*time.Millisecond))
	}
}

// mayBeRestoredAs reports whether a backup of a period may give a state. A later purge leaves nothing of it.
func (w *walletModel) mayBeRestoredAs(state modelState, from, to time.Time) bool {
	empty := state == modelState{}
	for _, purge := range w.purges {
		switch {
		case purge.began.After(to) && purge.acknowledged != never:
			return empty
		case empty && !purge.acknowledged.Before(from):
			return true
		}
	}
	return w.hadBetween(state, from, to)
}

// hadBetween reports whether the wallet may have had a state at some time in a period.
func (w *walletModel) hadBetween(state modelState, from, to time.Time) bool {
	for i, write := range w.writes {
		replaced := never
		if i+1 < len(w.writes) {
			replaced = w.writes[i+1].acknowledged
		}
		if write.modelState == state && !write.began.After(to) && !replaced.Before(from) {
			return true
		}
	}
	return false
}
