//go:build unix

package node

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/internal/storage/postgres"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// keyedJars has the beans of each jar. The IDs have different shard keys under ":", "-" and no separator.
var keyedJars = func() map[string]int {
	beans := map[string]int{"p0": 1000, ":": 1001, "p1:": 1002, "p1:a:b": 1003}
	for n := range 36 {
		beans[fmt.Sprintf("p%d:o%d-x", n%12, n)] = n + 1
	}
	return beans
}()

// keyedType is how a cluster has its jars. With a database, the persistence is PostgreSQL.
type keyedType struct {
	shards              int
	separator, database string
	inMemory            bool
}

func (p *pantry) keyed(name string, k keyedType) *Config {
	c := p.keeping(name)
	t := &c.Types[0]
	t.Name, t.Entity, t.Shards, t.KeySeparator = "jar", "jar", k.shards, k.separator
	if k.database != "" {
		t.Persistence, c.Postgres.URL = config.PersistPostgres, config.Secret(k.database)
	} else if k.inMemory {
		t.Persistence = config.PersistMemory
	}
	return c
}

func (p *pantry) fillKeyed() {
	for id, beans := range keyedJars {
		_, err := jarFill.Ask(p.t.Context(), p.all()[0].Node, jars.Ref(id), beans)
		require.NoError(p.t, err)
	}
	_, err := jarWind.Ask(p.t.Context(), p.all()[0].Node, jars.Ref("p0"), 0)
	require.NoError(p.t, err)
}

func (p *pantry) list(prefix string) (ids []string) {
	for request := (spec.ListRequest{Type: "jar", Prefix: prefix, Limit: 3}); ; {
		page, err := client.Call(p.t.Context(), p.client(), spec.ListEntities, request)
		require.NoError(p.t, err)
		if ids, request.After = append(ids, page.IDs...), page.Next; page.Next == "" {
			return ids
		}
	}
}

// checkKeyed requires that each jar is there once, in the shard of its key, and that the alarm still comes.
func (p *pantry) checkKeyed(k keyedType) {
	t, all := p.t, p.all()
	rings, m := p.rings.Load(), all[len(all)-1]
	require.Eventually(t, func() bool { return p.rings.Load() > rings }, patience, poll)
	for id, beans := range keyedJars {
		v, err := jarFill.Ask(t.Context(), m.Node, jars.Ref(id), 0)
		require.NoError(t, err)
		require.Equal(t, beans, v.Beans, id)
		want := sharding.ShardOf(sharding.ShardKey(id, k.separator), uint32(k.shards))
		ref, err := sharding.ShardRefOfEntity(m.Node, "jar", id)
		require.NoError(t, err)
		require.Equal(t, want, ref.Shard(), id)
		require.NoError(t, ref.StartEntity(t.Context(), id))
		stats, err := ref.Stats(t.Context())
		require.NoError(t, err)
		require.Contains(t, stats.IDs, id)
		at, err := m.admin.Locate(t.Context(), spec.LocateRequest{Type: "jar", Entity: id})
		require.NoError(t, err)
		require.Equal(t, want, at.Shard, id)
	}
	for _, prefix := range []string{"", "p1", "p1:", "p7:o1", "p2:o2-", ":", "nobody:"} {
		want := slices.DeleteFunc(slices.Collect(maps.Keys(keyedJars)), func(id string) bool {
			return !strings.HasPrefix(id, prefix)
		})
		assert.ElementsMatch(t, want, p.list(prefix), prefix)
	}
}

func (p *pantry) reshardTo(t sharding.TypeName, shards int) {
	request := spec.ReshardRequest{Type: t, Shards: uint32(shards), Confirm: true}
	_, err := client.Call(p.t.Context(), p.client(), spec.Reshard, request)
	require.NoError(p.t, err)
	leader := p.leader()
	require.Eventually(p.t, func() (done bool) {
		leader.raft.View(func() {
			status, _ := leader.raft.Machine.ReshardStatus(t)
			done = status.Shards == request.Shards && status.Splits == 0
		})
		return done && !slices.ContainsFunc(p.all(), func(m *member) bool {
			return m.data.Record(t, sharding.ShardID(shards-1)).Split != protocol.SplitDone
		})
	}, patience, poll)
}

// newKeyedPantry fills jars in 3 shards, and splits those into 12. The last node has only a proxy of the type.
func newKeyedPantry(t *testing.T, k keyedType) *pantry {
	p := newPantry(t, "")
	k.shards = 3
	for _, name := range []string{"a", "b"} {
		p.start(p.keyed(name, k))
		p.settled()
	}
	p.start(p.config("c"))
	p.settled()
	require.NoError(t, p.all()[0].admin.MoveShard(t.Context(), "jar", 1, "b"))
	p.fillKeyed()
	p.checkKeyed(k)
	k.shards = 12
	p.reshardTo("jar", k.shards)
	p.checkKeyed(k)
	return p
}

// stopAll ends all nodes at once, so that none of them hands its shards over.
func (p *pantry) stopAll() (stopped []*member) {
	stopped = p.all()
	for _, m := range stopped {
		m.life.Fail(assert.AnError)
	}
	for _, m := range stopped {
		_ = p.stop(m)
	}
	return stopped
}

func salvageOf(t *testing.T, nodes []*member) []byte {
	var stores []*pebblestore.Stopped
	for _, m := range nodes {
		store, err := pebblestore.OpenStopped(m.dir.Path(pebblestore.DirName))
		require.NoError(t, err)
		defer store.Close()
		stores = append(stores, store)
	}
	s, err := backup.NewSalvage(stores)
	require.NoError(t, err)
	require.Empty(t, s.Missing)
	var file bytes.Buffer
	require.NoError(t, s.Write(t.Context(), &file))
	return file.Bytes()
}

func restoreKeyed(t *testing.T, file []byte, into keyedType) *pantry {
	p := newPantry(t, "")
	p.start(p.keyed("a", into))
	p.settled()
	require.NoError(t, p.restore(file))
	p.checkKeyed(into)
	return p
}

// otherLayouts differ from 12 shards with ":" in nothing, in the separator, or in the count.
var otherLayouts = []keyedType{
	{shards: 12, separator: ":"}, {shards: 12}, {shards: 12, separator: "-"}, {shards: 5, separator: ":"},
}

func TestKeyedTypeInMemoryIsResharded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) { newKeyedPantry(t, keyedType{separator: ":", inMemory: true}) })
}

func TestKeyedEmbeddedTypeStaysExact(t *testing.T) {
	var taken, salvaged []byte
	require.True(t, bubble.Run(t, "reshard", func(t *testing.T) {
		p := newKeyedPantry(t, keyedType{separator: ":"})
		var err error
		taken, err = p.backUp()
		require.NoError(t, err)
		salvaged = salvageOf(t, p.stopAll()[:2])
	}))
	for _, into := range otherLayouts {
		name := fmt.Sprint("salvage into ", into.shards, into.separator)
		bubble.Run(t, name, func(t *testing.T) { restoreKeyed(t, salvaged, into) })
	}
	require.True(t, bubble.Run(t, "backup loses its keys", func(t *testing.T) {
		var err error
		taken, err = restoreKeyed(t, taken, otherLayouts[1]).backUp()
		require.NoError(t, err)
	}))
	bubble.Run(t, "backup gains keys", func(t *testing.T) { restoreKeyed(t, taken, otherLayouts[0]) })
}

func TestKeyedTypeInPostgresStaysExact(t *testing.T) {
	t.Parallel()
	database := pgtest.Start(t)
	k := keyedType{shards: 12, separator: ":", database: database.URL}
	p := newKeyedPantry(t, k)
	file, err := p.backUp()
	require.NoError(t, err)
	p.stopAll()

	_, err = postgres.Adopt(t.Context(), database.URL, postgres.AdoptOptions{})
	require.NoError(t, err)
	p = newPantry(t, "")
	for _, separator := range []string{"", "-"} {
		_, err = p.tryStart(p.keyed("a", keyedType{shards: 12, separator: separator, database: database.URL}))
		require.ErrorContains(t, err, "key_separator")
	}
	p.start(p.keyed("a", k))
	p.settled()
	p.checkKeyed(k)
	p.stopAll()

	for _, into := range otherLayouts[2:] {
		into.database = database.NewDatabase(t).URL
		restoreKeyed(t, file, into).stopAll()
	}
}

func TestNodeWithAnotherKeySeparatorIsRefused(t *testing.T) {
	for _, c := range []struct{ inCluster, inFile string }{{":", ""}, {":", "-"}, {"", ":"}} {
		bubble.Run(t, fmt.Sprint(c), func(t *testing.T) {
			p := newPantry(t, "")
			p.start(p.keyed("a", keyedType{shards: 3, separator: c.inCluster}))
			p.settled()
			b, err := p.tryStart(p.keyed("b", keyedType{shards: 3, separator: c.inFile}))
			if err == nil {
				p.awaitEnd(b)
				err = b.err
			}
			assert.Equal(t, protocol.RefusedKeySeparator, errorAs[*RefusedError](t, err).Code)
		})
	}
}
