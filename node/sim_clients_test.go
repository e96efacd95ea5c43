package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/client"
	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/internal/testkit/seeded"
	"github.com/droverhq/drover/sharding"
)

// simClients is the machine of all clients. It reaches every node that has power.
const simClients = "clients"

// simBank is the clients of the bank, and what they have seen.
type simBank struct {
	s      *simulation
	routed *client.Client   // knows all nodes, and calls owners directly
	pinned []*client.Client // by machine: calls only that node, also while it is cut off

	writers   sync.WaitGroup
	transfers atomic.Uint64
	clock     atomic.Int64 // orders calls and returns, many of which share a virtual instant

	mu       sync.Mutex
	history  []porcupine.Operation
	seen     [simAccountCount]uint64            // the highest version that a client has been told
	followed [simAccountCount]uint64            // the position of each account's follower
	entries  [simAccountCount]map[uint64]uint64 // the transfer of each version, whoever has seen it
	effects  map[string]uint64                  // by key: the transfer
	keys     map[uint64]string                  // by transfer: the key of its effect
}

func newSimBank(s *simulation) *simBank {
	b := &simBank{s: s, effects: map[string]uint64{}, keys: map[uint64]string{}}
	for i := range b.entries {
		b.entries[i] = map[uint64]uint64{}
	}
	return b
}

// newClient returns a client of some nodes. With one node, it calls no other.
func (s *simulation) newClient(machines ...*simMachine) *client.Client {
	transport := bubble.Transport(s.net.Host(simClients))
	transport.MaxIdleConnsPerHost = 16
	cfg := client.Config{HTTPClient: &http.Client{Transport: transport}, DisableRouting: len(machines) == 1}
	for _, m := range machines {
		cfg.Addresses = append(cfg.Addresses, m.cfg.HTTP.Address)
	}
	c, err := client.New(cfg)
	require.NoError(s.t, err)
	s.t.Cleanup(func() {
		c.Close()
		transport.CloseIdleConnections()
	})
	return c
}

// startClients starts a follower for each account, and a light load through each node.
func (b *simBank) startClients() (stop func()) {
	ctx, cancel := context.WithCancel(b.s.ctx)
	var clients sync.WaitGroup
	b.routed = b.s.newClient(b.s.machines...)
	for _, m := range b.s.machines {
		b.pinned = append(b.pinned, b.s.newClient(m))
	}
	for account := range simAccountCount {
		b.transfer(account)
		clients.Go(func() { b.follow(ctx, account) })
	}
	for via := range b.pinned {
		clients.Go(func() {
			for sleepIn(ctx, seeded.N(2*time.Second)) {
				b.read(ctx, via, seeded.N(simAccountCount))
			}
		})
	}
	return func() {
		cancel()
		clients.Wait()
	}
}

// burst makes transfers at random times of the next period, each followed by a read through some node.
func (b *simBank) burst(count int, period time.Duration) {
	for range count {
		b.writers.Go(func() {
			account := seeded.N(simAccountCount)
			if sleepIn(b.s.ctx, seeded.N(period)) {
				b.transfer(account)
				b.read(b.s.ctx, seeded.N(len(b.pinned)), account)
			}
		})
	}
}

// transferTimeout exceeds the longest faults and the recovery from them.
const transferTimeout = 5 * time.Minute

// transfer retries with one idempotency key until it has a reply, so every outcome is known. Sometimes it repeats the
// request afterwards, which must get the same reply.
func (b *simBank) transfer(account int) {
	m := simTransfer{ID: b.transfers.Add(1), To: seeded.N(simAccountCount), Cents: 1 + seeded.N[int64](100)}
	if seeded.N(3) == 0 {
		m.Delay = time.Millisecond + seeded.N(3*time.Second)
	}
	ctx, cancel := context.WithTimeout(durable.WithKey(b.s.ctx, fmt.Sprint("transfer-", m.ID)), transferTimeout)
	defer cancel()
	op := b.begin(account, true)
	receipt, ok := b.askUntilAnswered(ctx, account, m)
	if !ok {
		return
	}
	b.end(op, receipt.Version)
	b.sawEntry(account, receipt, "a reply")
	if receipt.ID != m.ID {
		b.s.failf("transfer %d got the reply of transfer %d", m.ID, receipt.ID)
	}
	if seeded.N(8) == 0 {
		b.writers.Go(func() {
			ctx, cancel := context.WithTimeout(durable.WithKey(b.s.ctx, fmt.Sprint("transfer-", m.ID)), transferTimeout)
			defer cancel()
			sleepIn(ctx, seeded.N(5*time.Second))
			if again, ok := b.askUntilAnswered(ctx, account, m); ok && again != receipt {
				b.s.failf("a retry of transfer %d got %+v, after %+v", m.ID, again, receipt)
			}
		})
	}
}

func (b *simBank) askUntilAnswered(ctx context.Context, account int, m simTransfer) (simReceipt, bool) {
	for attempt := 0; ; attempt++ {
		c, via := b.routed, "its owner"
		if i := seeded.N(len(b.pinned)); attempt == 0 && seeded.N(2) == 0 {
			c, via = b.pinned[i], b.s.machines[i].name
		}
		try, cancel := context.WithTimeout(ctx, 3*time.Second)
		receipt, err := cmdTransfer.Ask(try, c, accountRef(account), m)
		cancel()
		b.s.logf("CLIENT transfer %d from account %d to %d via %s: version %d, error %v", m.ID, account, m.To, via,
			receipt.Version, err)
		switch {
		case err == nil:
			return receipt, true
		case !b.s.ok():
		case !retryable(err) || ctx.Err() != nil:
			b.s.failf("transfer %d from account %d: %v", m.ID, account, err)
		default:
			sleepIn(ctx, seeded.N(200*time.Millisecond))
			continue
		}
		return receipt, false
	}
}

// retryable reports whether an outcome is "unavailable" or "unknown".
func retryable(err error) bool {
	return errors.Is(err, sharding.ErrUnavailable) || errors.Is(err, sharding.ErrGone) ||
		errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

func (b *simBank) read(ctx context.Context, via, account int) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if _, err := b.show(ctx, b.pinned[via], account); err != nil {
		b.s.logf("CLIENT read of account %d via %s: %v", account, b.s.machines[via], err)
	}
}

// show reads an account, as part of the history.
func (b *simBank) show(ctx context.Context, c *client.Client, account int) (simAccount, error) {
	op := b.begin(account, false)
	a, err := cmdShow.Ask(ctx, c, accountRef(account), durable.None{})
	switch {
	case err == nil && len(a.Violations) > 0:
		b.s.failf("account %d: %q", account, a.Violations)
	case err == nil:
		b.end(op, a.Version)
	case !retryable(err):
		b.s.failf("read of account %d: %v", account, err)
	}
	return a, err
}

// follow checks that a follower gets each committed entry once, in order.
func (b *simBank) follow(ctx context.Context, account int) {
	for entry, err := range b.routed.Follow(ctx, sharding.TypeName(simAccounts), accountRef(account).ID, 0) {
		if ctx.Err() != nil {
			return
		}
		var receipt simReceipt
		err = errors.Join(err, json.Unmarshal(entry.Value, &receipt))
		b.mu.Lock()
		last := b.followed[account]
		b.followed[account] = entry.Position
		b.mu.Unlock()
		if err != nil || entry.Position != last+1 || receipt.Version != entry.Position {
			b.s.failf("the follower of account %d got entry %d (%s) after %d; error %v", account, entry.Position,
				entry.Value, last, err)
			return
		}
		b.sawEntry(account, receipt, "a follower")
	}
}

// sawEntry checks that everybody sees the same transfer under one version, and so that none saw an uncommitted one.
func (b *simBank) sawEntry(account int, r simReceipt, who string) {
	b.mu.Lock()
	other, known := b.entries[account][r.Version]
	b.entries[account][r.Version] = r.ID
	b.mu.Unlock()
	if known && other != r.ID {
		b.s.failf("%s has transfer %d as version %d of account %d, which was transfer %d", who, r.ID, r.Version,
			account, other)
	}
}

// sawEffect checks that an effect always has the same key, and that no other has it.
func (b *simBank) sawEffect(key string, n simNotice) {
	account, _ := accountNumber(n.Account)
	b.sawEntry(account, n.simReceipt, "an effect")
	b.mu.Lock()
	if b.keys == nil { // the run is over, and a restored cluster repeats effects
		b.mu.Unlock()
		return
	}
	transfer, first := cmp.Or(b.effects[key], n.ID), cmp.Or(b.keys[n.ID], key)
	b.effects[key], b.keys[n.ID] = transfer, first
	b.mu.Unlock()
	if transfer != n.ID || first != key {
		b.s.failf("the effect of transfer %d has the key %s of transfer %d; it had %s", n.ID, key, transfer, first)
	}
}

// simCall is the input of an operation in the history.
type simCall struct {
	account int
	write   bool
	least   uint64 // the lowest version that it can return
}

func (b *simBank) begin(account int, write bool) porcupine.Operation {
	b.mu.Lock()
	defer b.mu.Unlock()
	call := simCall{account, write, b.seen[account]}
	if write {
		call.least++
	}
	return porcupine.Operation{Input: call, Call: b.clock.Add(1)}
}

// end adds an operation to the history. It reports a stale result at once, while the timeline is near its cause.
func (b *simBank) end(op porcupine.Operation, version uint64) {
	call := op.Input.(simCall)
	b.mu.Lock()
	op.Output, op.Return = version, b.clock.Add(1)
	b.history, b.seen[call.account] = append(b.history, op), max(b.seen[call.account], version)
	b.mu.Unlock()
	if version < call.least {
		b.s.failf("a stale read or lost write: %+v returned version %d", call, version)
	}
}

// versionModel is an account's version: each transfer raises it by one.
var versionModel = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		parts := make([][]porcupine.Operation, simAccountCount)
		for _, op := range history {
			account := op.Input.(simCall).account
			parts[account] = append(parts[account], op)
		}
		return parts
	},
	Init: func() any { return uint64(0) },
	Step: func(state, input, output any) (bool, any) {
		version := state.(uint64)
		if input.(simCall).write {
			version++
		}
		return output == version, version
	},
}

func (b *simBank) checkLinearizable() {
	if !b.s.ok() || porcupine.CheckOperations(versionModel, b.history) {
		return
	}
	b.s.failf("the history is not linearizable: see history.html")
	_, info := porcupine.CheckOperationsVerbose(versionModel, b.history, 0)
	require.NoError(b.s.t, porcupine.VisualizePath(versionModel, info, filepath.Join(b.s.reportDir(), "history.html")))
}

// versions returns the highest version of each account that a client has been told.
func (b *simBank) versions() [simAccountCount]uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.seen
}
