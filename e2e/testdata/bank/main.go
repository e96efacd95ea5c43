// Bank is a node with accounts that transfer money by Sends. It uses only what commit e9a7720 exports, so that it can
// be built against that release too. It takes the arguments of drover run.
//
// If its file name ends in -2, it is a later release of the program: it sends a command, and takes the answer by a
// command, that the first release does not know.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/node"
)

type account struct {
	Cents     int64
	Open      int // transfers without an answer
	Refused   int
	Overtaken int // deposits that arrived after a later one of their sender
	Sent      int
	Latest    []int // Sent of each sender, by Slot

	Alarms, Effects int `cbor:",omitempty"` // see timed.go
}

type transfer struct {
	To, Slot int
	Cents    int64
}

type deposit struct {
	Slot, Sent int
	Cents      int64
}

type none = durable.None

var (
	accounts = durable.Type[account]("account")
	show     = durable.Command[account, none, account]{Name: "show"}
	pay      = durable.Command[account, transfer, none]{Name: "transfer"}
	forge    = durable.Command[account, string, none]{Name: "forge"} // sends an internal command to an account
)

// timed.go sets these.
var (
	afterTransfer = func(*account, *durable.Turn) {}
	moreParts     []durable.Part[account]
)

func kind(release int) []durable.Part[account] {
	parts := []durable.Part[account]{
		durable.Read(show, func(a *account, _ *durable.Turn, _ none) (account, error) { return *a, nil }),
	}
	parts = append(parts, moreParts...)
	var credit durable.Command[account, deposit, int64]
	var credited durable.Command[account, durable.Result[int64], none]
	for r := 1; r <= release; r++ {
		credit.Name, credited.Name = "credit-"+strconv.Itoa(r), "credited-"+strconv.Itoa(r)
		parts = append(parts, durable.On(credit, receive), durable.On(credited, settle))
	}
	parts = append(parts, durable.On(forge, func(a *account, t *durable.Turn, to string) (none, error) {
		a.Open++
		durable.Command[account, none, int64]{Name: credited.Name}.Send(t, accounts.Ref(to), none{}, credited)
		return none{}, nil
	}))
	return append(parts, durable.On(pay, func(a *account, t *durable.Turn, m transfer) (none, error) {
		a.Cents -= m.Cents
		a.Open++
		a.Sent++
		credit.Send(t, accounts.Ref(strconv.Itoa(m.To)), deposit{m.Slot, a.Sent, m.Cents}, credited)
		afterTransfer(a, t)
		return none{}, nil
	}))
}

func receive(a *account, _ *durable.Turn, d deposit) (int64, error) {
	for len(a.Latest) <= d.Slot {
		a.Latest = append(a.Latest, 0)
	}
	if d.Sent <= a.Latest[d.Slot] {
		a.Overtaken++
	}
	a.Latest[d.Slot] = d.Sent
	a.Cents += d.Cents
	return d.Cents, nil
}

func settle(a *account, _ *durable.Turn, r durable.Result[int64]) (none, error) {
	a.Open--
	if r.Err() != nil || r.Value == 0 {
		a.Refused++
	}
	return none{}, nil
}

func main() {
	release := 1
	if strings.HasSuffix(os.Args[0], "-2") {
		release = 2
	}
	var settings []string
	for i := 5; i < len(os.Args); i += 2 { // run --config FILE --set VALUE ...
		settings = append(settings, os.Args[i])
	}
	k := durable.New("account", durable.Options[account]{}, kind(release)...)
	cfg, err := node.LoadConfig(os.Args[3], settings, k)
	if err != nil {
		log.Fatal(err)
	}
	n, err := node.New(cfg, node.Options{}, k)
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := n.Run(ctx); err != nil {
		log.Fatal(err)
	}
}
