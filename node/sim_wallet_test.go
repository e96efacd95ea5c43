package node

import (
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/service"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// Wallets are the service on which operators practise: see sim_model_test.go. It has several releases. The first ones
// store euros in version 1 of the state, and the later ones cents in version 2. A collection has the latest orders.

// simWallet is the state in both versions.
type simWallet struct {
	Stamp   uint64 `json:"stamp"` // identifies the write, and is unique in the run
	Amount  int64  `json:"amount"`
	Padding string `json:"padding,omitempty"`
}

// walletOrder is the message of add and of close.
type walletOrder struct {
	Stamp uint64
	Euros int64
}

// storedOrder is an entry of the collection. Version 2 has added Cents.
type storedOrder struct {
	Stamp uint64
	Euros int64
	Cents int64 `json:",omitempty"`
}

// walletReceipt says what a turn has found, and who ran it.
type walletReceipt struct {
	Stamp   uint64 // 0: the wallet had no state
	Cents   int64
	Release string
	Now     time.Time
	Orders  string // see modelState
	Padding string
}

var (
	simWallets = durable.Type[simWallet]("wallet")
	cmdAdd     = durable.Command[simWallet, walletOrder, walletReceipt]{Name: "add"}
	cmdClose   = durable.Command[simWallet, walletOrder, walletReceipt]{Name: "close"}

	walletOrders = durable.Collection[storedOrder]{Name: "orders"}
	// walletPadding makes states and replies large enough for deltas.
	walletPadding = strings.Repeat("-", 1500)
)

const (
	walletReleases   = 6
	firstCentRelease = 2
	keptOrders       = 4
	orderKeySize     = 6
	// walletTurn is long enough for the following commands to share the next call of the service.
	walletTurn = 10 * time.Millisecond
)

func orderKey(stamp uint64) string { return fmt.Sprintf("%0*d", orderKeySize, stamp) }

func releaseName(release int) string { return "r" + strconv.Itoa(release) }

// centsPerUnit returns the value of an amount of 1 in a version of the state.
func centsPerUnit(version int) int64 {
	if version == 1 {
		return 100
	}
	return 1
}

func walletKind(release int, parts ...durable.Part[simWallet]) sharding.Kind {
	version := 1
	if release >= firstCentRelease {
		version = 2
		parts = append(parts, durable.From[simWallet](1, func(w simWallet) simWallet {
			return simWallet{w.Stamp, 100 * w.Amount, w.Padding}
		}), durable.FromEntry[simWallet](walletOrders, func(o storedOrder) (storedOrder, bool) {
			return storedOrder{o.Stamp, o.Euros, 100 * o.Euros}, o.Cents == 0
		}))
	} else {
		parts = append(parts, durable.FromEntry[simWallet, storedOrder](walletOrders, nil))
	}
	receipt := func(w *simWallet, t *durable.Turn) walletReceipt {
		var orders strings.Builder
		for _, o := range walletOrders.Range(t, durable.Range{Limit: keptOrders + 1}) {
			orders.WriteString(orderKey(o.Value.Stamp))
		}
		bubble.Sleep(walletTurn)
		return walletReceipt{
			w.Stamp, w.Amount * centsPerUnit(version), releaseName(release), t.Now(), orders.String(), walletPadding,
		}
	}
	return durable.New("wallet", durable.Options[simWallet]{Version: version}, append(parts,
		durable.On(cmdAdd, func(w *simWallet, t *durable.Turn, o walletOrder) (walletReceipt, error) {
			r := receipt(w, t)
			w.Stamp, w.Amount = o.Stamp, w.Amount+100*o.Euros/centsPerUnit(version)
			w.Padding = walletPadding
			walletOrders.Set(t, orderKey(o.Stamp), storedOrder{o.Stamp, o.Euros, 100 * o.Euros * int64(version-1)})
			if walletOrders.Count(t) > keptOrders {
				walletOrders.Delete(t, walletOrders.Range(t, durable.Range{Limit: 1})[0].Key)
			}
			return r, nil
		}),
		durable.On(cmdClose, func(w *simWallet, t *durable.Turn, _ walletOrder) (walletReceipt, error) {
			t.Delete()
			return receipt(w, t), nil
		}))...)
}

// serveWallets gives each release its own URL.
func (s *simulation) serveWallets(mux *http.ServeMux) {
	for release := range walletReleases {
		kind := walletKind(release, durable.Outside[simWallet](effectReceive, s.receive))
		handler, err := service.NewHandler(kind, service.WithRelease(releaseName(release)),
			service.WithLogger(slog.New(slog.DiscardHandler)))
		require.NoError(s.t, err)
		mux.Handle("/wallet/"+releaseName(release), handler)
	}
}

func (s *simulation) walletURL(release int) string {
	return s.serviceURL + "/wallet/" + releaseName(release)
}
