//go:build unix

package node

import (
	"bytes"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/service"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/service/deploy"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/internal/testkit/seeded"
)

// scaled is a balance whose unit halves with each state version, so that a skipped or repeated upgrade shows.
type scaled struct{ N int }

// modelled is what an entity must read as, and the version and the writer of its stored state.
type modelled struct {
	balance, version int
	run              string // the upgrade that has written it last, if any
	before           int    // the version before that run
}

// releaser takes a service through the steps of the manual.
type releaser struct {
	*desk
	urls    []string // by state version, from 1
	version int
	model   map[string]modelled
	runs    int

	atDeployment map[string]modelled // nil: there is no way back
	file         []byte
	atBackup     map[string]modelled
}

func newReleaser(t *testing.T) *releaser {
	r := &releaser{version: 1, model: map[string]modelled{}}
	for version := 1; version <= 6; version++ {
		parts := []durable.Part[scaled]{
			durable.On(durable.Command[scaled, int, int]{Name: "add"},
				func(s *scaled, _ *durable.Turn, n int) (int, error) { s.N += n << version; return 0, nil }),
			durable.Read(durable.Command[scaled, int, int]{Name: "get"},
				func(s *scaled, _ *durable.Turn, _ int) (int, error) { return s.N >> version, nil }),
		}
		for old := 1; old < version; old++ {
			parts = append(parts, durable.From[scaled](old, func(s scaled) scaled { return scaled{2 * s.N} }))
		}
		handler, err := service.NewHandler(durable.New("ticket", durable.Options[scaled]{Version: version}, parts...),
			service.WithRelease(fmt.Sprint("r", version)), service.WithLogger(slog.New(slog.DiscardHandler)))
		require.NoError(t, err)
		server := bubble.Serve(t, handler)
		t.Cleanup(server.Close)
		r.urls = append(r.urls, server.URL+"/")
	}
	r.newCluster(t)
	return r
}

func (r *releaser) newCluster(t *testing.T) {
	r.desk = &desk{fleet: newFleet(t)}
	r.configure = func(c *Config) {
		c.Types = c.Types[:1]
		c.Types[0].URL, c.Types[0].Service.Allow, c.Types[0].History = r.urls[r.version-1], r.urls, time.Hour
	}
	r.open("a")
}

func (r *releaser) change(c deploy.Change) error {
	c.Type = "ticket"
	_, err := r.api().ChangeService(r.t.Context(), c, deploy.Upload{})
	return err
}

func versionsOf(model map[string]modelled) deploy.StateCounts {
	counts := deploy.StateCounts{}
	for _, m := range model {
		counts[m.version]++
	}
	return counts
}

func (r *releaser) write() {
	id := fmt.Sprint("e", seeded.N(8))
	r.ask("ticket", id, "add", "3")
	r.model[id] = modelled{balance: r.model[id].balance + 3, version: r.version}
}

func (r *releaser) erase() {
	id := fmt.Sprint("e", seeded.N(8))
	r.purge(spec.PurgeAllRequest{Type: "ticket", Prefix: id, AcceptDataLoss: true})
	delete(r.model, id)
	delete(r.atDeployment, id)
}

func (r *releaser) deployNext() {
	if r.version == len(r.urls) {
		return
	}
	trial := spec.UpgradeEntitiesRequest{Type: "ticket", DryRun: true, Shadow: true}
	if len(r.model) > 0 {
		_, err := client.Call(r.t.Context(), r.api(), spec.UpgradeEntities, trial)
		requireProblem(r.t, err, problem.Conflict, "no shadow")
	}
	require.NoError(r.t, r.change(deploy.Change{Op: deploy.Shadow, Code: protocol.ServiceCode{URL: r.urls[r.version]}}))
	v, err := client.Call(r.t.Context(), r.api(), spec.UpgradeEntities, trial)
	require.NoError(r.t, err)
	require.Equal(r.t, len(r.model), v.Upgraded)
	r.check()
	r.atDeployment = maps.Clone(r.model)
	require.NoError(r.t, r.change(deploy.Change{Op: deploy.Promote, OneWay: true}))
	r.version++
	bubble.Sleep(10 * time.Millisecond)
}

func (r *releaser) upgrade() {
	r.runs++
	request := spec.UpgradeEntitiesRequest{Type: "ticket", Run: fmt.Sprint(r.runs)}
	_, err := client.Call(r.t.Context(), r.api(), spec.UpgradeEntities, request)
	require.NoError(r.t, err)
	for id, m := range r.model {
		if m.version < r.version {
			r.model[id] = modelled{m.balance, r.version, request.Run, m.version}
		}
	}
}

// undoUpgrade leaves the entities that were written since, as conflicts.
func (r *releaser) undoUpgrade() {
	run := fmt.Sprint(r.runs)
	r.revertAll(spec.RevertAllRequest{WrittenBy: "drover:upgrade:" + run})
	for id, m := range r.model {
		if m.run == run {
			r.model[id] = modelled{balance: m.balance, version: m.before}
		}
		if m.run == run && m.version < r.version && r.atDeployment != nil { // the way back keeps an older state
			r.atDeployment[id] = r.model[id]
		}
	}
}

func (r *releaser) revertAll(request spec.RevertAllRequest) {
	request.Type = "ticket"
	v, err := client.Call(r.t.Context(), r.api(), spec.RevertAll, request)
	require.NoError(r.t, err)
	for _, e := range v.Entities {
		require.False(r.t, e.HistoryGap, "%s: %s", e.ID, e.Detail)
	}
}

func (r *releaser) goBack() {
	if r.atDeployment == nil {
		return
	}
	rollback := deploy.Change{Op: deploy.Rollback, Force: true}
	if newer := versionsOf(r.model)[r.version]; newer > 0 {
		requireProblem(r.t, r.change(rollback), problem.Conflict, fmt.Sprintf("cannot read %d of", newer))
	}
	r.revertAll(spec.RevertAllRequest{ToVersion: uint64(r.version - 1), DeleteCreated: true})
	require.NoError(r.t, r.change(rollback))
	r.model, r.atDeployment, r.version, r.runs = r.atDeployment, nil, r.version-1, r.runs+1
}

// backUpOrRestore restores under the oldest code that the backup allows.
func (r *releaser) backUpOrRestore() {
	if r.file == nil {
		r.file, r.atBackup = r.backUp(), maps.Clone(r.model)
		return
	}
	file, err := backup.NewReader(bytes.NewReader(r.file))
	require.NoError(r.t, err)
	require.NoError(r.t, file.Each(func(backup.Page) error { return nil }))
	require.Equal(r.t, versionsOf(r.atBackup), file.StateVersions["ticket"])
	_, newest := file.StateVersions["ticket"].Above(0)
	r.version = max(newest, 1)
	r.kill(r.all()[0])
	r.newCluster(r.t)
	require.NoError(r.t, r.api().Restore(r.t.Context(), bytes.NewReader(r.file)))
	r.model, r.atDeployment, r.file, r.runs = r.atBackup, nil, nil, r.runs+1
}

func (r *releaser) check() {
	for i := range 8 {
		id := fmt.Sprint("e", i)
		require.JSONEq(r.t, fmt.Sprint(r.model[id].balance), r.ask("ticket", id, "get", "0"), id)
	}
	v, err := client.Call(r.t.Context(), r.api(), spec.StateVersions, spec.StateVersionsRequest{Type: "ticket"})
	require.NoError(r.t, err)
	counts := deploy.StateCounts{}
	for _, c := range v.Versions {
		counts[c.Version] = c.States
	}
	require.Equal(r.t, versionsOf(r.model), counts)
}

// After each of a random sequence of steps, every entity reads as a model says, and is stored with its version.
func TestReleasesFollowAModel(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newReleaser(t)
		common := []func(){r.write, r.write, r.write, r.erase, r.deployNext, r.upgrade, r.undoUpgrade, r.goBack}
		steps := slices.Concat(slices.Repeat(common, 15), slices.Repeat([]func(){r.backUpOrRestore}, 4))
		for _, i := range seeded.Perm(len(steps)) {
			bubble.Sleep(10 * time.Millisecond)
			steps[i]()
			r.check()
		}
	})
}

// The status counts the states that older code cannot read, without a request to them, until they are readable again.
func TestUnreadableStatesAreCounted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newReleaser(t)
		r.deployNext()
		for i := range 300 {
			r.ask("ticket", fmt.Sprint(i), "add", "1")
		}
		bubble.Sleep(2 * time.Second)
		await := func(n int) {
			require.Eventually(t, func() bool { return r.all()[0].service(t).Unreadable == n }, patience, time.Second)
		}
		require.NoError(t, r.change(deploy.Change{Op: deploy.Rollback, Force: true, AllowUnreadable: true}))
		await(300)
		newer := protocol.ServiceCode{URL: r.urls[1]}
		require.NoError(t, r.change(deploy.Change{Op: deploy.Swap, Code: newer, OneWay: true}))
		await(0)
	})
}

// A query with a Date fails exactly while its field has a time in another form.
func TestQueriesOfDates(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBoards(newDesk(t), true, func(*config.Type) {})
		b.open("a")
		b.set("indexes.at", `{ by = ["n", "s", "-at"] }`)
		count := func(at string) (spec.MatchCountView, error) {
			b.load(spec.ImportRequest{Type: "ticket", Overwrite: true},
				`{"id":"a","version":2,"state":{"n":9007199254740993,"s":"2027-03-01","at":"`+at+`"}}`)
			return client.Call(t.Context(), b.api(), spec.Count, spec.CountRequest{
				Type: "ticket", Index: "at", Equal: `[9007199254740993,"2027-03-01"]`,
				From: `"2027-03-01T10:00:00.000Z"`,
			})
		}
		for _, other := range []string{"2027-03-01T05:30:00-05:00", "2027-03-01T10:00:00Z"} {
			v, err := count("2027-03-01T10:30:00.000Z")
			require.NoError(t, err)
			assert.Equal(t, 1, v.Count)
			_, err = count(other)
			requireProblem(t, err, problem.Conflict, `entity "a"`)
		}
		// Times that the other conditions exclude do not matter.
		const date = `"2027-03-01T10:00:00.000Z"`
		for i := range 32 { // in all shards
			b.load(spec.ImportRequest{Type: "ticket"},
				fmt.Sprintf(`{"id":"b%d","version":2,"state":{"n":1,"s":"x","at":%s}}`, i, date))
		}
		for want, r := range map[int]spec.CountRequest{
			32: {Equal: `[1,"x"]`}, 0: {Equal: `[9007199254740993,"2027-03-01"]`, Prefix: "b"},
		} {
			r.Type, r.Index, r.From = "ticket", "at", date
			v, err := client.Call(t.Context(), b.api(), spec.Count, r)
			require.NoError(t, err)
			assert.Equal(t, want, v.Count)
		}
	})
}
