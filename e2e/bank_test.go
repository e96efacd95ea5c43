//go:build linux

package e2e

import (
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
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

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

var (
	transfers = flag.Int("e2e.transfers", 8000, "how many transfers TestBank makes")
	otherGo   = flag.String("e2e.other-go", "", "the Go release of the second build in TestBank, such as go1.27.3")
	released  = flag.String("e2e.released", "", "the commit from which the upgrade tests start, such as c259cd09; "+
		"default: this tree, held at an older cluster version")
)

// A bank makes transfers while its nodes are killed, and its program is upgraded, rolled back and upgraded again. The
// two releases differ in their commands. Every account ends with the exact balance, and no Send overtakes another.
func TestBank(t *testing.T) {
	first := buildBank(t, "..")
	second := first + "-2"
	if *otherGo == "" {
		require.NoError(t, os.Link(first, second))
	} else {
		build := exec.Command("go", "build", "-ldflags", noDWARF, "-o", second, "./testdata/bank")
		build.Env = append(os.Environ(), "GOTOOLCHAIN="+*otherGo)
		out, err := build.CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	b := openBank(t, first, *transfers)

	var steps []func()
	for _, release := range []string{"", second, "", first, second} {
		for _, n := range b.nodes {
			if release == "" {
				steps = append(steps, func() { n.kill(); n.start(); n.awaitReady() })
			} else {
				steps = append(steps, func() { n.install(release) })
			}
		}
	}
	b.run(steps)
	assert.Zero(t, b.audit().Overtaken)
}

// A cluster is upgraded node by node, with Sends in flight. One node goes back and forth, and one is killed before and
// after the activation. Then its shards are split.
func TestLongSendsThroughUpgrade(t *testing.T) {
	var older string
	if *released == "" {
		older = buildBank(t, "..", "-ldflags", heldBack)
	} else {
		older = buildBank(t, checkOut(t, *released))
	}
	newer := buildBank(t, "..")
	b := openBank(t, older, *transfers, "raft.activate_after=0s")
	x, y, z := b.nodes[0], b.nodes[1], b.nodes[2]
	b.run([]func(){
		func() { x.install(newer) },
		func() { y.install(newer) },
		func() { x.install(older) },
		func() { y.kill(); y.start(); y.awaitReady() },
		func() { z.install(newer) },
		func() { x.install(newer) },
		func() {
			eventually(t, "it is activated", func() error {
				return x.do(http.MethodPost, "/cluster/upgrade", nil, nil)
			})
		},
		func() { z.kill(); z.start(); z.awaitReady() },
		func() { x.reshard("account", 32) },
	})
	x.awaitCount("account", 32)
	b.audit()
	var v upgradeView
	x.must(http.MethodGet, "/cluster/upgrade", nil, &v)
	assert.EqualValues(t, protocol.Newest, v.Active)
}

// buildBank builds testdata/bank against the module in a directory.
func buildBank(t *testing.T, module string, flags ...string) string {
	t.Helper()
	if testing.Short() {
		t.Skip("it starts nodes")
	}
	out := filepath.Join(t.TempDir(), "bank")
	args := slices.Concat([]string{"build", "-ldflags", noDWARF, "-o", out}, flags, []string{"./e2e/testdata/bank"})
	build := exec.Command("go", args...)
	build.Dir, build.Stdout, build.Stderr = module, os.Stderr, os.Stderr
	require.NoError(t, build.Run())
	return out
}

// checkOut returns a directory with the tree of a commit, and testdata/bank in it.
func checkOut(t *testing.T, commit string) string {
	t.Helper()
	dir := t.TempDir()
	archive := filepath.Join(t.TempDir(), "tree.tar.gz")
	out, err := exec.Command("git", "-C", "..", "archive", "-o", archive, commit).CombinedOutput()
	require.NoError(t, err, "%s", out)
	out, err = exec.Command("tar", "-C", dir, "-xf", archive).CombinedOutput()
	require.NoError(t, err, "%s", out)
	bank := filepath.Join(dir, "e2e/testdata/bank")
	require.NoError(t, os.RemoveAll(bank)) // later releases have their own
	require.NoError(t, os.CopyFS(bank, os.DirFS("testdata/bank")))
	return dir
}

const (
	bankAccounts = 1000
	bankClients  = 64
	neighbours   = 8 // to which an account transfers, besides account 0, which gets a tenth of all transfers
)

const bankConfig = `
[[type]]
name = "account"
entity = "account"
shards = 16
strategy = "builtin:leastshard"
persistence = "embedded"
standby = 1
`

type bank struct {
	*cluster
	total    int
	allowed  atomic.Int64 // transfers that may begin
	begun    atomic.Int64
	done     atomic.Int64
	retries  atomic.Int64
	balances [bankAccounts]atomic.Int64
}

func openBank(t *testing.T, binary string, total int, set ...string) *bank {
	t.Helper()
	set = append(set, "sharding.lease_ttl=3s", "sharding.settle=300ms", "raft.heartbeat_timeout=700ms")
	return openBankWith(t, binary, total, set)
}

// openCalmBank is for stories in which no node dies.
func openCalmBank(t *testing.T, binary string, set []string) *bank {
	t.Helper()
	return openBankWith(t, binary, 0, append(set, "sharding.lease_ttl=20s", "raft.heartbeat_timeout=4s"))
}

func openBankWith(t *testing.T, binary string, total int, set []string) *bank {
	t.Helper()
	config := filepath.Join(t.TempDir(), "node.toml")
	require.NoError(t, os.WriteFile(config, []byte(bankConfig), 0o600))
	c := keepers(t, set, func(n *node) { n.binary, n.config = binary, config })
	return &bank{cluster: c, total: total}
}

// flow makes at most so many transfers a second. stop returns once all that have begun are acknowledged.
func (b *bank) flow(rate int64) (stop func()) {
	ctx, cancel := context.WithCancel(b.t.Context())
	pacing, endPacing := context.WithCancel(ctx)
	var clients, pacer sync.WaitGroup
	for range bankClients {
		clients.Go(func() { b.client(ctx) })
	}
	pacer.Go(func() {
		for tick := time.Tick(50 * time.Millisecond); pacing.Err() == nil; <-tick {
			b.allowed.Store(min(b.allowed.Load()+rate/20, b.done.Load()+bankClients))
		}
	})
	return func() {
		defer clients.Wait()
		defer cancel()
		endPacing()
		pacer.Wait()
		b.await(b.allowed.Load())
		b.t.Logf("%d transfers, with %d retries", b.done.Load(), b.retries.Load())
	}
}

// run makes all transfers, and spreads the steps over them. Each step begins while transfers are under way.
func (b *bank) run(steps []func()) {
	ctx, cancel := context.WithCancel(b.t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	for range bankClients {
		clients.Go(func() { b.client(ctx) })
	}
	began, share := time.Now(), int64(b.total/(len(steps)+1))
	for i, step := range steps {
		b.allowed.Store(int64(i+1)*share + share/2)
		b.await(int64(i+1) * share)
		step()
	}
	b.allowed.Store(int64(b.total))
	b.await(int64(b.total))
	b.t.Logf("%d transfers and %d steps in %s, with %d retries", b.total, len(steps),
		time.Since(began).Round(time.Second), b.retries.Load())
}

// await waits for a number of acknowledged transfers, for as long as there is progress.
func (b *bank) await(n int64) {
	for done := b.done.Load(); done < n; done = b.done.Load() {
		eventually(b.t, "transfers go on", func() error {
			if b.done.Load() == done {
				return fmt.Errorf("%d of %d are done", done, n)
			}
			return nil
		})
	}
}

// client makes transfers. It retries each under its key, through any node, until it is acknowledged.
func (b *bank) client(ctx context.Context) {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		i := b.begun.Add(1)
		random := rand.New(rand.NewPCG(uint64(i), 0))
		from, slot, cents := random.IntN(bankAccounts), random.IntN(neighbours), 1+random.Int64N(1000)
		to := (from + 1 + slot) % bankAccounts
		if i%10 == 0 {
			to = 0
		}
		if to == 0 {
			slot = from
		}
		body := fmt.Sprintf(`{"transfer":{"To":%d,"Slot":%d,"Cents":%d}}`, to, slot, cents)
		for i > b.allowed.Load() || !b.post(ctx, b.nodes[random.IntN(len(b.nodes))], from, i, body) {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
		}
		b.balances[from].Add(-cents)
		b.balances[to].Add(cents)
		b.done.Add(1)
	}
}

func (b *bank) post(ctx context.Context, via *node, account int, key int64, body string) (acknowledged bool) {
	url := fmt.Sprintf("http://%s/entities/account/%d?timeout=10s", via.http, account)
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		panic(err)
	}
	r.Header.Set("Idempotency-Key", fmt.Sprint(key))
	if answer, err := client.Do(r); err == nil {
		io.Copy(io.Discard, answer.Body)
		answer.Body.Close()
		acknowledged = answer.StatusCode == http.StatusOK
	}
	if !acknowledged {
		b.retries.Add(1)
	}
	return acknowledged
}

type bankAccount struct {
	Cents                    int64
	Open, Refused, Overtaken int
	Alarms, Effects          int
}

// audit waits until every transfer has its answer, checks each balance, and returns the sum of the accounts.
func (b *bank) audit() (sum bankAccount) {
	read := func(i int) (a bankAccount) {
		eventually(b.t, fmt.Sprintf("account %d has all answers", i), func() error {
			path := fmt.Sprint("/entities/account/", i)
			if err := b.nodes[i%len(b.nodes)].do(http.MethodPost, path, []byte(`{"show":{}}`), &a); err != nil {
				return err
			}
			if a.Open != 0 {
				return fmt.Errorf("%d are open", a.Open)
			}
			return nil
		})
		return a
	}
	for i := range bankAccounts {
		read(i)
	}
	wrong := 0
	for i := range bankAccounts {
		a := read(i)
		if a.Cents != b.balances[i].Load() {
			wrong++
		}
		sum.Cents, sum.Refused, sum.Overtaken = sum.Cents+a.Cents, sum.Refused+a.Refused, sum.Overtaken+a.Overtaken
		sum.Alarms, sum.Effects = sum.Alarms+a.Alarms, sum.Effects+a.Effects
	}
	b.t.Logf("%d wrong balances; in all %+v", wrong, sum)
	assert.Zero(b.t, wrong, "accounts with a wrong balance")
	assert.Zero(b.t, sum.Cents, "the total")
	assert.Zero(b.t, sum.Refused)
	return sum
}
