//go:build unix

package node

import (
	"flag"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/internal/testkit/memnet"
	"github.com/droverhq/drover/sharding"
)

// shopper is the state of each entity in a checkout.
type shopper struct{ Steps int }

var (
	// An order sends to these in turn. The last two have the customer's ID as their shard key.
	checkoutSteps = []struct{ typ, suffix string }{{"customer", ""}, {"wallet", ":main"}, {"invoice", ":2026-1"}}

	shopOrders = durable.Type[shopper]("order")
	shopBegin  = durable.Command[shopper, durable.None, int]{Name: "begin"}
	shopStep   = durable.Command[shopper, durable.None, int]{Name: "step"}
	shopNext   = durable.Command[shopper, durable.Result[int], int]{Name: "next"}
	shopShow   = durable.Command[shopper, durable.None, int]{Name: "show"}
)

func shopKind(done chan<- struct{}) sharding.Kind {
	next := func(s *shopper, t *durable.Turn) (int, error) {
		if s.Steps++; s.Steps > len(checkoutSteps) {
			done <- struct{}{}
			return s.Steps, nil
		}
		to := checkoutSteps[s.Steps-1]
		shopStep.Send(t, durable.Type[shopper](to.typ).Ref(sharding.ShardKey(t.ID(), ":")+to.suffix), durable.None{},
			shopNext)
		return s.Steps, nil
	}
	return durable.New("shopper", durable.Options[shopper]{},
		durable.On(shopBegin, func(s *shopper, t *durable.Turn, _ durable.None) (int, error) { return next(s, t) }),
		durable.On(shopNext, func(s *shopper, t *durable.Turn, _ durable.Result[int]) (int, error) {
			return next(s, t)
		}),
		durable.On(shopStep, func(s *shopper, _ *durable.Turn, _ durable.None) (int, error) {
			s.Steps++
			return s.Steps, nil
		}),
		durable.Read(shopShow, func(s *shopper, _ *durable.Turn, _ durable.None) (int, error) { return s.Steps, nil }))
}

var measureCheckout = flag.Bool("checkout.measure", false, "also run TestCheckout with standbys, and apart")

// TestCheckout runs a checkout of three Sends on three nodes that are 5 ms apart. In virtual time, processors and disks
// take none, so its latency is the network's share. docs/reference/performance.md has the figures.
func TestCheckout(t *testing.T) {
	for _, standby := range []int{0, 2} {
		for _, colocated := range []bool{false, true} {
			if !*measureCheckout && (standby > 0 || !colocated) {
				continue
			}
			bubble.Run(t, fmt.Sprintf("standby=%d colocated=%t", standby, colocated), func(t *testing.T) {
				mean, remote := measureCheckouts(t, standby, colocated)
				assert.Equal(t, colocated, remote == 0)
				assert.Equal(t, colocated && standby == 0, mean < oneWay)
			})
		}
	}
}

const oneWay = 5 * time.Millisecond

func startShop(t *testing.T, standby int, colocated bool, done chan<- struct{}) *fleet {
	f, names := newFleet(t), []string{"a", "b", "c"}
	f.more, f.network = []sharding.Kind{shopKind(done)}, memnet.New(1)
	strategy, err := filepath.Abs("../plugins-examples/wat/round-robin.wasm")
	require.NoError(t, err)
	for _, name := range names {
		for _, other := range names {
			if other != name {
				f.network.SetLink(name, other, memnet.Link{Delay: oneWay})
			}
		}
	}
	for _, name := range names {
		c := f.config(name)
		c.Raft.BootstrapExpect, c.Types = len(names), nil
		for _, typ := range []string{"customer", "order", "wallet", "invoice"} {
			ty := config.DefaultType()
			ty.Name, ty.Entity, ty.Shards, ty.Strategy, ty.Place = typ, "shopper", 6, strategy, config.PlaceEager
			if ty.Persistence, ty.Standby = config.PersistEmbedded, standby; colocated && typ != "customer" {
				ty.KeySeparator, ty.ColocateWith = ":", "customer"
			}
			c.Types = append(c.Types, ty)
		}
		f.start(c)
	}
	f.settled()
	bubble.Sleep(10 * time.Second) // for the standbys
	return f
}

// measureCheckouts sends each checkout to its order's owner, as a client does. It ends when the last step is committed.
func measureCheckouts(t *testing.T, standby int, colocated bool) (mean time.Duration, remote uint64) {
	warmUp, checkouts := 30, 100 // the first messages between two nodes wait for a connection
	if !*measureCheckout {
		warmUp, checkouts = 0, 12
	}
	done := make(chan struct{}, 1)
	f := startShop(t, standby, colocated, done)
	checkOut := func(customer int) time.Duration {
		order := shopOrders.Ref(fmt.Sprint("customer-", customer, ":17"))
		owner := f.nodes[string(f.all()[0].data.Owner("order", order.ID).Node)]
		began := time.Now()
		_, err := shopBegin.Ask(t.Context(), owner.Node, order, durable.None{})
		require.NoError(t, err)
		<-done
		_, err = shopShow.Ask(t.Context(), owner.Node, order, durable.None{})
		require.NoError(t, err)
		return time.Since(began)
	}
	sent := func() (all, remote uint64) {
		for _, m := range f.all() {
			l, r := m.data.EntityMessages("order")
			all, remote = all+l+r, remote+r
		}
		return all, remote
	}
	for i := range warmUp {
		checkOut(checkouts + i)
	}
	allBefore, remoteBefore := sent()
	var slowest time.Duration
	for i := range checkouts {
		took := checkOut(i)
		mean, slowest = mean+took/time.Duration(checkouts), max(slowest, took)
	}
	all, remote := sent()
	all, remote = all-allBefore, remote-remoteBefore
	assert.EqualValues(t, checkouts*len(checkoutSteps), all)
	t.Logf("mean %s, slowest %s; %d of %d Sends crossed nodes", mean, slowest, remote, all)
	return mean, remote
}
