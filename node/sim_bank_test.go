package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/service"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/internal/testkit/seeded"
	"github.com/droverhq/drover/sharding"
)

// simAccount is an account of the bank. A transfer is one turn that appends a log entry, makes a Send, and sets an
// alarm, which later starts an effect. Each of these carries a sequence number, so the turn that it leads to can tell
// whether it is a duplicate or out of order. Such a turn adds to Violations, which counts only if it is committed.
type simAccount struct {
	Version    uint64 // the number of transfers from this account, and the length of its log
	Cents      int64
	Sent       [simAccountCount]uint64 // by receiver
	Answered   [simAccountCount]uint64 // by receiver
	Received   [simAccountCount]uint64 // by sender
	Open       map[string]string       // by version: "alarm" or "effect"
	Violations []string
}

const simAccountCount = 6

type simTransfer struct {
	ID    uint64 // unique in the run
	To    int
	Cents int64
	Delay time.Duration // of its alarm
}

type simReceipt struct{ ID, Version uint64 }

type simCredit struct {
	From, To int
	Seq      uint64
	Cents    int64
}

type simNotice struct {
	Account string
	simReceipt
	Due time.Time
}

// simInbox counts the tells of one sender, which are numbered from 1. It also takes bursts.
type simInbox struct {
	Count, Last, OutOfOrder int
	Worked                  []int
	Gathered                [burstSenders]int
}

var (
	simAccounts  = durable.Type[simAccount]("account")
	cmdShow      = durable.Command[simAccount, durable.None, simAccount]{Name: "show"}
	cmdTransfer  = durable.Command[simAccount, simTransfer, simReceipt]{Name: "transfer"}
	cmdCredit    = durable.Command[simAccount, simCredit, simCredit]{Name: "credit"}
	cmdCredited  = durable.Command[simAccount, durable.Result[simCredit], durable.None]{Name: "credited"}
	cmdDue       = durable.Command[simAccount, simNotice, durable.None]{Name: "due"}
	effectNotify = durable.Effect[simNotice, uint64]{Name: "notify"}
	cmdNotified  = durable.Command[simAccount, durable.Result[uint64], durable.None]{Name: "notified"}

	simInboxes   = durable.Type[simInbox]("inbox")
	cmdPost      = durable.Command[simInbox, int, durable.None]{Name: "post"}
	cmdShowInbox = durable.Command[simInbox, durable.None, simInbox]{Name: "show"}
)

// accountRef returns an account. Its number is its shard key.
func accountRef(i int) durable.Ref[simAccount] { return simAccounts.Ref(strconv.Itoa(i) + ":main") }

func accountNumber(id string) (int, error) { return strconv.Atoi(sharding.ShardKey(id, ":")) }

func (a *simAccount) expect(ok bool, format string, args ...any) {
	if !ok {
		a.Violations = append(a.Violations, fmt.Sprintf(format, args...))
	}
}

func (a *simAccount) transfer(t *durable.Turn, m simTransfer) (simReceipt, error) {
	from, err := accountNumber(t.ID())
	a.expect(time.Until(t.Now()).Abs() <= 2*maxClockStep, "transfer %d has the time %s", m.ID, t.Now())
	a.Version++
	a.Cents -= m.Cents
	a.Sent[m.To]++
	receipt := simReceipt{m.ID, a.Version}
	position := t.Append(receipt)
	a.expect(position == a.Version, "transfer %d has log position %d", a.Version, position)
	cmdCredit.Send(t, accountRef(m.To), simCredit{from, m.To, a.Sent[m.To], m.Cents}, cmdCredited)
	if m.Delay > 0 {
		if a.Open == nil {
			a.Open = map[string]string{}
		}
		item, due := fmt.Sprint(a.Version), t.Now().Add(m.Delay).Truncate(time.Millisecond).UTC()
		a.Open[item] = "alarm"
		cmdDue.AtFor(t, item, due, simNotice{t.ID(), receipt, due})
	}
	return receipt, err
}

func (a *simAccount) credit(_ *durable.Turn, c simCredit) (simCredit, error) {
	a.expect(c.Seq == a.Received[c.From]+1, "Send %d of account %d follows %d", c.Seq, c.From, a.Received[c.From])
	a.Received[c.From] = c.Seq
	a.Cents += c.Cents
	return c, nil
}

func (a *simAccount) credited(_ *durable.Turn, r durable.Result[simCredit]) (durable.None, error) {
	c := r.Value
	a.expect(r.Err() == nil, "a Send was refused: %v", r.Err())
	a.expect(c.Seq == a.Answered[c.To]+1, "reply %d of account %d follows %d", c.Seq, c.To, a.Answered[c.To])
	a.Answered[c.To] = c.Seq
	return durable.None{}, nil
}

func (a *simAccount) due(t *durable.Turn, n simNotice) (durable.None, error) {
	item := fmt.Sprint(n.Version)
	a.expect(a.Open[item] == "alarm", "the alarm of transfer %s has fired twice", item)
	a.expect(!t.Now().Before(n.Due), "the alarm of transfer %s has fired %s early", item, n.Due.Sub(t.Now()))
	if a.Open[item] == "alarm" {
		a.Open[item] = "effect"
		effectNotify.Start(t, n, cmdNotified)
	}
	return durable.None{}, nil
}

func (a *simAccount) notified(_ *durable.Turn, r durable.Result[uint64]) (durable.None, error) {
	item := fmt.Sprint(r.Value)
	a.expect(r.Err() == nil && a.Open[item] == "effect", "the effect of transfer %s has ended twice, or with %v",
		item, r.Err())
	delete(a.Open, item)
	return durable.None{}, nil
}

// notify is the external system. It takes time, and fails now and then.
func (b *simBank) notify(ctx context.Context, key string, n simNotice) (uint64, error) {
	b.sawEffect(key, n)
	if !sleepIn(ctx, seeded.N(200*time.Millisecond)) || seeded.N(10) == 0 {
		return 0, errors.New("try again")
	}
	return n.Version, nil
}

// logged adds each turn of a command to the timeline, whether or not it is committed later.
func logged[M, R any](
	log func(string), name string, turn func(*simAccount, *durable.Turn, M) (R, error),
) func(*simAccount, *durable.Turn, M) (R, error) {
	return func(a *simAccount, t *durable.Turn, m M) (R, error) {
		before := len(a.Violations)
		reply, err := turn(a, t, m)
		line := fmt.Sprintf("account %s at version %d: %s %+v", t.ID(), a.Version, name, m)
		if len(a.Violations) > before {
			line += fmt.Sprintf(" VIOLATION %q", a.Violations[before:])
		}
		log(line)
		return reply, err
	}
}

// accountKind returns the accounts of one process, whose turns appear in the timeline until it is killed.
func (b *simBank) accountKind(machine string, killed *atomic.Bool) sharding.Kind {
	log := func(turn string) {
		if !killed.Load() {
			b.s.logf("TURN node=%s %s", machine, turn)
		}
	}
	return durable.New("account", durable.Options[simAccount]{},
		durable.Read(cmdShow, func(a *simAccount, _ *durable.Turn, _ durable.None) (simAccount, error) {
			return *a, nil
		}),
		durable.On(cmdTransfer, logged(log, "transfer", (*simAccount).transfer)),
		durable.On(cmdCredit, logged(log, "credit", (*simAccount).credit)),
		durable.On(cmdCredited, logged(log, "credited", (*simAccount).credited)),
		durable.Internal(cmdDue, logged(log, "due", (*simAccount).due)),
		durable.Outside[simAccount](effectNotify, b.notify),
		durable.On(cmdNotified, logged(log, "notified", (*simAccount).notified)))
}

func inboxKind() sharding.Kind {
	return durable.New("inbox", durable.Options[simInbox]{},
		durable.Read(cmdShowInbox, func(in *simInbox, _ *durable.Turn, _ durable.None) (simInbox, error) {
			return *in, nil
		}),
		durable.On(cmdWork, (*simInbox).work),
		durable.On(cmdScatter, (*simInbox).scatter),
		durable.On(cmdGather, (*simInbox).gather),
		durable.On(cmdPost, func(in *simInbox, _ *durable.Turn, n int) (durable.None, error) {
			bubble.Sleep(inboxTurn) // so that tells wait for the service
			if n <= in.Last {
				in.OutOfOrder++
			}
			in.Count, in.Last = in.Count+1, n
			return durable.None{}, nil
		}))
}

const inboxTurn = 25 * time.Millisecond

// serve starts the service that all nodes call. No fault affects it.
func (b *simBank) serve() (stop func()) {
	mux := http.NewServeMux()
	for _, kind := range []sharding.Kind{b.accountKind("service", new(atomic.Bool)), inboxKind()} {
		handler, err := service.NewHandler(kind, service.WithLogger(slog.New(slog.DiscardHandler)))
		require.NoError(b.s.t, err)
		mux.Handle("/"+kind.Name(), handler)
	}
	b.s.serveWallets(mux)
	listener, err := b.s.net.Host("service").Listen(b.s.ctx, "127.0.0.1:0")
	require.NoError(b.s.t, err)
	b.s.serviceURL = "http://" + listener.Addr().String()
	server := &http.Server{Handler: mux, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }() // returns when it is closed
	return func() { server.Close() }
}
