package node_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/node"
	"github.com/droverhq/drover/sharding"
)

// fees answers from another goroutine, as a network would.
type fees struct{ err error }

func (f fees) Fee(done func(int64, error)) { go done(3, f.err) }

// The example of docs/entities/embedding.md runs, from a node.toml and through the public packages alone.
func TestEmbedding(t *testing.T) {
	if testing.Short() {
		t.Skip("starts nodes")
	}
	t.Parallel()
	module, err := filepath.Abs("../host/testdata/attack/well-behaved.wasm")
	require.NoError(t, err)
	for _, c := range []struct {
		name  string
		rates RateService
		want  int64
		says  string
	}{
		{"at once", nil, 300, ""},
		{"later", fees{}, 297, ""},
		{"later with an error", fees{errors.New("no rates today")}, 0, "no rates today"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			file := filepath.Join(dir, "node.toml")
			require.NoError(t, os.WriteFile(file, fmt.Appendf(nil, "name = \"a\"\ndata_dir = %q\n[gossip]\nbind = "+
				"\"127.0.0.1:0\"\n[transport]\nbind = \"127.0.0.1:0\"\n"+
				"[http]\naddress = \"127.0.0.1:0\"\n[[type]]\nname = \"account\"\nentity = \"account\"\nstrategy = %q\n",
				filepath.Join(dir, "data"), module), 0o600))
			kind := AccountKind(c.rates)
			cfg, err := node.LoadConfig(file, []string{"raft.heartbeat_timeout=300ms", "sharding.settle=100ms"}, kind)
			require.NoError(t, err)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			started := make(chan struct{})
			n, err := node.New(cfg, node.Options{
				Logger:     slog.New(slog.DiscardHandler),
				FastGossip: true,
				Started:    func(node.Addresses) { close(started) },
			}, kind)
			require.NoError(t, err)
			require.NoError(t, Resizer(n)) // that of docs/entities/routers.md
			ended := make(chan error, 1)
			go func() { ended <- n.Run(ctx) }()
			select {
			case <-started:
			case err := <-ended:
				t.Fatal(err)
			}
			require.NoError(t, Accounts(n).Tell(Deposit{Account: "ada", Cents: 500}))
			ask, done := context.WithTimeout(ctx, 60*time.Second)
			defer done()
			b, err := Accounts(n).Entity("ada").Ask(ask, Deposit{Cents: -200})
			if c.says == "" {
				require.NoError(t, err)
				assert.Equal(t, c.want, b.Cents)
				_, err = Accounts(n).Ask(ask, Deposit{Account: "ada", Cents: -1000})
				var refusal *sharding.EntityError
				require.ErrorAs(t, err, &refusal)
				assert.Equal(t, "account ada has 300 cents", refusal.Text)
				require.NoError(t, Resize(ask, n))
			} else {
				var said *sharding.EntityError
				require.ErrorAs(t, err, &said)
				assert.Equal(t, c.says, said.Text)
			}
			cancel()
			require.NoError(t, <-ended)
		})
	}
}

// The bank of docs/entities/embedding.md is a cluster of one, from no file and nothing but its own words.
func TestEmbeddingWithoutFile(t *testing.T) {
	if testing.Short() {
		t.Skip("starts nodes")
	}
	t.Parallel()
	module, err := filepath.Abs("../host/testdata/attack/well-behaved.wasm")
	require.NoError(t, err)
	n, err := Bank([]string{"name=a", "zone=z1", "data_dir=" + t.TempDir(), "gossip.bind=127.0.0.1:0",
		"transport.bind=127.0.0.1:0", "http.address=127.0.0.1:0", "raft.heartbeat_timeout=300ms",
		"type.account.strategy=" + module})
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	ended := make(chan error, 1)
	end, stop := context.WithCancel(ctx)
	go func() { ended <- n.Run(end) }()
	require.NoError(t, n.WaitReady(ctx))
	b, err := Accounts(n).Ask(ctx, Deposit{Account: "ada", Cents: 500})
	require.NoError(t, err)
	assert.EqualValues(t, 500, b.Cents)
	homes, err := Homes(n)
	require.NoError(t, err)
	assert.Equal(t, map[sharding.NodeID]int{"a": 1}, homes)
	up := make(chan []sharding.NodeID)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		Neighbours(ctx, n, "z1", func(names []sharding.NodeID) { up <- names })
	}()
	for names := range up {
		if len(names) == 1 {
			assert.Equal(t, []sharding.NodeID{"a"}, names)
			break
		}
	}
	stop()
	for done := false; !done; {
		select {
		case <-up:
		case <-watched:
			done = true
		}
	}
	require.NoError(t, <-ended)
}

// owner is the context of an entity under an epoch.
type owner struct {
	sharding.Context
	epoch sharding.Epoch
}

func (owner) ID() string              { return "ada" }
func (o owner) Epoch() sharding.Epoch { return o.epoch }

// row does what the one statement of the example does, for one account.
type row struct{ cents, epoch int64 }

func (r *row) Exec(_ context.Context, _ string, args ...any) (int64, error) {
	if epoch := args[1].(int64); r.epoch <= epoch {
		r.cents, r.epoch = args[0].(int64), epoch
		return 1, nil
	}
	return 0, nil
}

// An owner that was suspended for longer than its lease writes after its successor has: the epoch keeps it from doing
// harm.
func TestEpochFencesWrites(t *testing.T) {
	t.Parallel()
	db, before, after := &row{}, &Account{cents: 100}, &Account{cents: 250}
	require.NoError(t, before.Save(owner{epoch: 4}, db))
	require.NoError(t, after.Save(owner{epoch: 5}, db))
	require.ErrorContains(t, before.Save(owner{epoch: 4}, db), "later owner")
	require.NoError(t, after.Save(owner{epoch: 5}, db))
	assert.Equal(t, row{cents: 250, epoch: 5}, *db)
}

// What docs/entities/embedding.md and docs/entities/routers.md show in Go is the examples, word for word, so that it
// compiles and runs.
func TestGoInDocuments(t *testing.T) {
	t.Parallel()
	for page, file := range map[string]string{
		"entities/embedding.md": "example_test.go",
		"entities/routers.md":   "example_routers_test.go",
	} {
		doc, err := os.ReadFile(filepath.Join("..", "docs", page))
		require.NoError(t, err)
		code, err := os.ReadFile(file)
		require.NoError(t, err)
		blocks := 0
		for i, part := range strings.Split(string(doc), "```") {
			block, isGo := strings.CutPrefix(part, "go\n")
			if i%2 == 0 || !isGo {
				continue
			}
			blocks++
			assert.Contains(t, string(code), block, "docs/%s shows code that is not in node/%s", page, file)
		}
		assert.GreaterOrEqual(t, blocks, 3, page)
	}
}
