//go:build unix

package node

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	stored "github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/export"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// keepHistory turns the history on for the nodes that are started next, and leaves them only some types.
func (d *desk) keepHistory(period time.Duration, types int) *desk {
	d.configure = func(c *Config) {
		c.Types = c.Types[:types]
		for i := range c.Types {
			c.Types[i].History, c.Types[i].IdleTimeout = period, 2*time.Second
		}
	}
	return d
}

// run has a release write to tickets. An empty state deletes.
func (d *desk) run(release string, idsAndStates ...string) {
	d.t.Helper()
	d.release.Store(&release)
	for i := 0; i < len(idsAndStates); i += 2 {
		if id, state := idsAndStates[i], idsAndStates[i+1]; state == "" {
			d.ask("ticket", id, "delete", "0")
		} else {
			d.ask("ticket", id, "write", state)
		}
	}
}

// history returns the states of an entity as release:state, newest first.
func (d *desk) history(typ sharding.TypeName, id string) (states []string) {
	d.t.Helper()
	for r := (spec.HistoryRequest{Type: typ, ID: id}); ; {
		v, err := client.Call(d.t.Context(), d.api(), spec.History, r)
		require.NoError(d.t, err)
		for _, s := range v.States {
			states = append(states, fmt.Sprintf("%s:%.20s", s.Release, s.State))
		}
		if r.Before = v.Next; v.Next == 0 {
			return states
		}
	}
}

// revert reverts the tickets, and returns the outcomes other than unchanged.
func (d *desk) revert(r spec.RevertAllRequest) map[string]string {
	d.t.Helper()
	r.Type = "ticket"
	v, err := client.Call(d.t.Context(), d.api(), spec.RevertAll, r)
	require.NoError(d.t, err)
	require.Empty(d.t, v.Next)
	return outcomesOf(v.ChangesView)
}

func outcomesOf(v spec.ChangesView) map[string]string {
	outcomes := map[string]string{}
	for _, e := range v.Entities {
		outcomes[e.ID] = e.Outcome
	}
	return outcomes
}

// A revert undoes exactly what a release has written, and can be repeated and undone.
func TestRevertOfARelease(t *testing.T) {
	onBothEngines(t, func(t *testing.T, d *desk) {
		d.keepHistory(time.Hour, 1).open("a")
		d.run("1", "ruined", "0", "ruined", "1", "ruined", "2", "deleted", "3", "changed", "4", "spared", "5")
		d.run("2", "ruined", "-1", "ruined", "-2", "deleted", "", "changed", "-4", "created", "-6")
		d.run("1", "changed", "40", "spared", "50")
		assert.Equal(t, []string{"2:-2", "1:2", "1:0"}, d.history("ticket", "ruined"))
		v := d.inspect("ticket", "ruined")
		assert.True(t, v.Release == "2" && v.Version == 2 && v.Written != "", v)

		before := d.states("ticket")
		want := map[string]string{
			"ruined": "reverted", "deleted": "reverted", "changed": "conflict", "created": "no-earlier-state",
		}
		assert.Equal(t, want, d.revert(spec.RevertAllRequest{WrittenBy: "2", DryRun: true}))
		assert.Equal(t, before, d.states("ticket"))
		assert.Equal(t, want, d.revert(spec.RevertAllRequest{WrittenBy: "2"}))
		assert.Equal(t, map[string]string{
			"ruined": "2", "deleted": "3", "changed": "40", "spared": "50", "created": "-6",
		}, d.states("ticket"))

		d.run("1", "deleted", "30")
		assert.Equal(t, map[string]string{"changed": "reverted", "created": "no-earlier-state"},
			d.revert(spec.RevertAllRequest{WrittenBy: "2", Force: true}))
		assert.Equal(t, map[string]string{"changed": "reverted"},
			d.revert(spec.RevertAllRequest{WrittenBy: stored.ByRevert, Prefix: "ch"}))
		assert.Equal(t, map[string]string{
			"ruined": "2", "deleted": "30", "changed": "40", "spared": "50", "created": "-6",
		}, d.states("ticket"))
	})
}

// An export of what a release has written has each entity's state before that. A backup gives the same lines. An import
// of edited lines ignores the earlier states, and spares later writes.
func TestExportOfWhatAReleaseHasWritten(t *testing.T) {
	onBothEngines(t, func(t *testing.T, d *desk) {
		d.keepHistory(time.Hour, 1).open("a")
		d.run("1", "ruined", "0", "ruined", "1", "ruined", "2", "deleted", "3", "changed", "4", "spared", "5")
		d.run("2", "ruined", "-1", "ruined", "-2", "deleted", "", "changed", "-4", "created", "-6")
		d.run("1", "changed", "40", "spared", "50")
		text := d.export(spec.ExportRequest{Type: "ticket", WrittenBy: "2"})
		got := map[string]string{}
		for id, line := range exportedLines(t, text) {
			got[id] = string(line.Before) + ">" + string(line.State)
		}
		assert.Equal(t, map[string]string{"ruined": "2>-2", "deleted": "3>", "changed": "4>40", "created": ">-6"}, got)

		var offline bytes.Buffer
		options := export.Options{Type: "ticket", WrittenBy: "2"}
		require.NoError(t, export.Write(&offline, bytes.NewReader(d.backUp()), options))
		assert.Equal(t, exportedLines(t, text), exportedLines(t, offline.Bytes()))
		assert.Error(t, d.api().Export(t.Context(), spec.ExportRequest{Type: "ticket", WrittenBy: "3"}, &offline))

		d.run("1", "changed", "41")
		edited := strings.NewReader(strings.Replace(string(text), `"state":-2`, `"state":20`, 1))
		v, err := d.api().Import(t.Context(), spec.ImportRequest{Type: "ticket"}, edited)
		require.NoError(t, err)
		assert.Equal(t, []int{0, 1, 1, 1, 0}, []int{v.Created, v.Replaced, v.Unchanged, v.Conflicts, v.Rejected})
		assert.Equal(t, map[string]string{"ruined": "20", "changed": "41", "spared": "50", "created": "-6"},
			d.states("ticket"))
	})
}

// A busy entity saves one state a minute. A revert to a time names the state that it has used. States expire without
// a message.
func TestHistoryOverTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDesk(t).keepHistory(80*time.Second, 1).open("a")
		var times []time.Time // of the replies
		began := time.Now().Truncate(time.Millisecond)
		for i := range 5 {
			d.run("1", "t", fmt.Sprint(1000+i))
			times = append(times, time.Now())
			bubble.Sleep(21 * time.Second)
		}
		require.Equal(t, []string{"1:1004", "1:1003", "1:1000"}, d.history("ticket", "t"))
		revert := func(r spec.RevertRequest) (spec.ChangeView, error) {
			r.Type, r.ID = "ticket", "t"
			return client.Call(t.Context(), d.api(), spec.Revert, r)
		}
		_, err := revert(spec.RevertRequest{To: times[0].Add(-time.Second).Format(time.RFC3339Nano)})
		requireKind(t, problem.Conflict, err)
		_, err = revert(spec.RevertRequest{Number: 1, IfMatch: "0"})
		requireKind(t, problem.Conflict, err)
		_, err = revert(spec.RevertRequest{To: times[2].Format(time.RFC3339Nano)})
		requireKind(t, problem.Conflict, err)
		v, err := revert(spec.RevertRequest{To: times[2].Format(time.RFC3339Nano), Force: true})
		require.NoError(t, err)
		lost, err := time.Parse(time.RFC3339, v.LostFrom)
		require.NoError(t, err)
		assert.WithinRange(t, lost, times[0], times[1])
		written, err := time.Parse(time.RFC3339, v.Written)
		require.NoError(t, err)
		assert.WithinRange(t, written, began, times[0])
		assert.Equal(t, "1000", d.states("ticket")["t"])

		require.Contains(t, string(d.backUp()), "1004")
		bubble.Sleep(90 * time.Second)
		rows, _ := contents(t, d.backUp())
		for _, r := range rows {
			assert.False(t, r.Entity != "" && stored.IsHistory(r.Key), "%q", r.Key)
		}
	})
}

// With the etag "none", a put or a revert brings a deleted entity back, but spares one that was created again.
func TestPutAndRevertOnlyWithoutState(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDesk(t).keepHistory(time.Hour, 3).open("a")
		for _, typ := range []sharding.TypeName{"ticket", "gauge"} {
			put := func(state string) (spec.ChangeView, error) {
				version := map[sharding.TypeName]int{"ticket": 2}[typ]
				return d.put(spec.PutRequest{Type: typ, ID: "x", IfMatch: "none", Version: version}, state)
			}
			revert := func() (spec.ChangeView, error) {
				r := spec.RevertRequest{Type: typ, ID: "x", Number: 1, IfMatch: "none"}
				return client.Call(t.Context(), d.api(), spec.Revert, r)
			}
			remove := func() {
				r := spec.DeleteRequest{Type: typ, ID: "x", AcceptDataLoss: true}
				_, err := client.Call(t.Context(), d.api(), spec.DeleteEntity, r)
				require.NoError(t, err)
			}
			first, err := put(`{"count":1}`)
			require.NoError(t, err)
			remove()
			second, err := put(`{"count":2}`)
			require.NoError(t, err)

			_, err = put(`{"count":3}`)
			requireKind(t, problem.Conflict, err)
			_, err = revert()
			requireKind(t, problem.Conflict, err)
			assert.Equal(t, second.ETag, d.inspect(typ, "x").ETag)

			remove()
			for _, outcome := range []string{"reverted", "unchanged"} { // as after a lost reply
				v, err := revert()
				require.NoError(t, err)
				assert.Equal(t, outcome, v.Outcome)
			}
			assert.Equal(t, first.ETag, d.inspect(typ, "x").ETag)
		}
	})
}

// Without a history the time of a write is unknown, so a revert must not report that nothing has changed since.
func TestRevertToATimeWithoutHistory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDesk(t).keepHistory(0, 1).open("a")
		before := time.Now().Add(-time.Second).Format(time.RFC3339Nano)
		d.run("1", "t", "1", "t", "2")
		assert.Equal(t, map[string]string{"t": "no-earlier-state"}, d.revert(spec.RevertAllRequest{To: before}))
	})
}

func TestHistorySurvivesAMoveASplitAndARestore(t *testing.T) {
	const count = 12
	var file []byte
	check := func(d *desk) {
		for i := range count {
			require.Equal(d.t, []string{"2:0", fmt.Sprint("1:", i+1)}, d.history("ticket", fmt.Sprint(i)))
		}
	}
	require.True(t, bubble.Run(t, "move and split", func(t *testing.T) {
		d := newDesk(t).keepHistory(time.Hour, 1).open("a", "b")
		for i := range count {
			d.run("1", fmt.Sprint(i), fmt.Sprint(i+1))
			d.run("2", fmt.Sprint(i), "0")
		}
		require.Equal(t, d.nodes["b"].self, d.nodes["a"].data.Record("ticket", 1).Owner)
		require.NoError(t, d.nodes["a"].admin.MoveShard(t.Context(), "ticket", 1, "a"))
		moved := func() bool { return d.nodes["a"].data.Record("ticket", 1).Owner.Node == "a" }
		require.Eventually(t, moved, patience, poll)
		check(d)
		_, err := client.Call(t.Context(), d.api(), spec.Reshard, spec.ReshardRequest{Type: "ticket", Shards: 8})
		require.NoError(t, err)
		for shard := sharding.ShardID(4); shard < 8; shard++ {
			done := func() bool { return d.nodes["a"].data.Record("ticket", shard).Split == protocol.SplitDone }
			require.Eventually(t, done, patience, poll)
		}
		check(d)
		file = d.backUp()
	}))
	bubble.Run(t, "restore", func(t *testing.T) {
		d := newDesk(t).keepHistory(time.Hour, 1)
		configure := d.configure
		d.configure = func(c *Config) { configure(c); c.Types[0].Shards = 8 }
		require.NoError(t, d.open("a").api().Restore(t.Context(), bytes.NewReader(file)))
		check(d)
		assert.Len(t, d.revert(spec.RevertAllRequest{WrittenBy: "2"}), count)
		assert.Equal(t, "1", d.states("ticket")["0"])
	})
}

// The largest state and its copy do not fit into one record. A compiled-in state comes back with its stored bytes.
func TestHistoryOfTheLargestState(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDesk(t)
		d.more = append(d.more, durable.New("jar", durable.Options[jar]{},
			durable.On(jarFill, func(j *jar, _ *durable.Turn, n int) (jarView, error) {
				if n > 0 {
					j.Beans = bytes.Repeat([]byte{byte(n)}, 8<<20-16)
				}
				return jarView{Beans: int(j.Beans[0])}, nil
			})))
		d.configure = func(c *Config) {
			c.Types = []Type{c.Types[0], c.Types[2]}
			c.Types[1].Entity, c.Types[1].History = "jar", time.Hour
		}
		d.open("a").ask("gauge", "j", "fill", "1")
		d.ask("gauge", "j", "fill", "2")
		_, err := client.Call(t.Context(), d.api(), spec.Revert, spec.RevertRequest{Type: "gauge", ID: "j", Number: 1})
		require.NoError(t, err)
		assert.Len(t, d.history("gauge", "j"), 3)
		assert.Contains(t, d.ask("gauge", "j", "fill", "0"), `"Beans":1,`)
	})
}

// Deletions still empty a full disk. They remove the history, which would otherwise lack the last state.
func TestDeletionWithHistoryOnAFullDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d, disk := newDesk(t), &fillingFS{FS: vfs.Default}
		d.storeFS = disk
		m := d.keepHistory(time.Hour, 1).open("a").nodes["a"]
		large := `"` + strings.Repeat("x", 64<<10) + `"`
		d.run("1", "by-turn", "1", "by-turn", large, "by-operator", large)
		disk.full.Store(true)
		require.Eventually(t, func() bool { return m.stores["embedded"].Refuses() != nil }, patience, poll)

		d.run("1", "by-turn", "")
		_, err := client.Call(t.Context(), d.api(), spec.DeleteEntity,
			spec.DeleteRequest{Type: "ticket", ID: "by-operator", AcceptDataLoss: true})
		require.NoError(t, err)
		assert.Less(t, len(d.backUp()), 4<<10)
		assert.Empty(t, d.history("ticket", "by-turn"))
	})
}
