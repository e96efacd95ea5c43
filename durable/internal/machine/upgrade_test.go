package machine_test

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/internal/machine"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/sharding"
)

var (
	cmdRing     = durable.Command[tallyState, int, int]{Name: "ring"}
	hundredfold = durable.From[tallyState](1, func(s tallyState) tallyState { return tallyState{100 * s.N} })
	shouting    = durable.FromEntry[tallyState](words, func(old string) (string, bool) {
		if strings.HasPrefix(old, "again") { // a mistake: it never settles
			return old + "!", true
		}
		return strings.ToUpper(old), true
	})
)

// releaseOf returns a kind with a tally, words, an alarm and a log.
func releaseOf(version int, parts ...durable.Part[tallyState]) sharding.Kind {
	return tallyKind(version, append(parts,
		durable.On(durable.Command[tallyState, []step, []string]{Name: "run"}, runSteps),
		durable.On(cmdRing, func(_ *tallyState, t *durable.Turn, n int) (int, error) {
			cmdRing.At(t, t.Now().Add(time.Hour), n)
			t.Append(n)
			return n, nil
		}))...)
}

// upgradeAll takes all steps, and returns the last reply with the sum of the changed entries. Its outcome is Upgraded
// if that of any step was, and none was rejected.
func (r *liveRig) upgradeAll(dryRun bool) (total keeper.DataReply, steps int) {
	for total.More = true; total.More; steps++ {
		require.Less(r.t, steps, 100)
		reply := r.operate(keeper.DataRequest{Op: keeper.Upgrade, DryRun: dryRun, From: total.From})
		if reply.Outcome == keeper.Unchanged && total.Outcome == keeper.Upgraded {
			reply.Outcome = keeper.Upgraded
		}
		reply.Changed += total.Changed
		total = reply
	}
	return total, steps
}

func (r *liveRig) stored() []sharding.Row {
	return slices.Concat(r.rowsWith(""), r.rowsWith(string([]byte{sharding.Aside})))
}

// An upgrade stores what reads show, in bounded steps, and touches nothing else. A dry run predicts it, a repeat writes
// nothing, and a revert undoes it.
func TestUpgrade(t *testing.T) {
	inBothForms(t, releaseOf(1), func(t *testing.T, r *liveRig) {
		r.ask("add", 5)
		r.seq = 1
		r.ask("ring", 7)
		r.seq = 0
		r.ask("run", []step{{Do: "fill", Key: "k", N: 1200, Value: "old"}, {Do: "set", Key: "z", Value: "NEW"}})
		r.deploy(releaseOf(2, hundredfold, shouting))
		before, old := r.stored(), r.words()

		dry, _ := r.upgradeAll(true)
		require.Equal(t, before, r.stored())
		first := r.operate(keeper.DataRequest{Op: keeper.Upgrade, DryRun: true})
		assert.Equal(t, [2]int{1, 2}, [2]int{first.OldVersion, first.Version})

		reply, steps := r.upgradeAll(false)
		assert.Equal(t, [2]any{keeper.Upgraded, 1200}, [2]any{reply.Outcome, reply.Changed})
		assert.Equal(t, [2]any{dry.Outcome, dry.Changed}, [2]any{reply.Outcome, reply.Changed})
		assert.Equal(t, 4, steps)
		for key, value := range r.words() {
			require.Equal(t, strings.ToUpper(old[key]), value)
		}
		present := r.operate(keeper.DataRequest{Op: keeper.History}).States[0]
		assert.Equal(t, `2 {"N":500} drover:upgrade`,
			fmt.Sprintf("%d %s %s", present.Version, present.State, present.Release))
		after, kept := r.stored(), 0
		for _, row := range before {
			key := row.Key[0]
			if key == rows.KeyAlarm || key == rows.KeyIdempotency || key == rows.KeyEvent && row.Key[1] == 0 {
				assert.Contains(t, after, row)
				kept++
			}
		}
		assert.GreaterOrEqual(t, kept, 3)

		r.entity = nil
		reply, _ = r.upgradeAll(false)
		assert.Equal(t, [2]any{keeper.Unchanged, 0}, [2]any{reply.Outcome, reply.Changed})
		require.Equal(t, after, r.stored())

		reply = r.operate(keeper.DataRequest{Op: keeper.Revert, Release: keeper.ByUpgrade})
		require.Equal(t, keeper.Reverted, reply.Outcome, reply.Detail)
		for r.load().HasTask() {
			r.send(nil)
		}
		r.deploy(releaseOf(1))
		assert.Equal(t, old, r.words())
		assert.Equal(t, "5", r.ask("add", 0))
	})
}

func TestUpgradeCreatesNoEntity(t *testing.T) {
	seed := durable.Migrate(func(s *tallyState, _ *durable.Turn) bool { s.N = 1; return true })
	inBothForms(t, releaseOf(2, hundredfold, seed), func(t *testing.T, r *liveRig) {
		for range 2 { // before its creation, and after its deletion
			before := r.stored()
			reply, _ := r.upgradeAll(false)
			assert.Equal(t, keeper.DataReply{Outcome: keeper.Unchanged}, reply)
			assert.Equal(t, before, r.stored())
			r.ask("add", 1)
			r.ask("run", []step{{Do: "drop"}})
		}
	})
}

// A migration may move a part of the state in each turn.
func TestUpgradeRepeatsAMigration(t *testing.T) {
	move := durable.Migrate(func(s *tallyState, t *durable.Turn) bool {
		if s.N == 0 {
			return false
		}
		words.Set(t, fmt.Sprint(s.N), "moved")
		s.N /= 1e6
		return true
	})
	inBothForms(t, releaseOf(1), func(t *testing.T, r *liveRig) {
		r.ask("add", int(1e13))
		r.deploy(releaseOf(1, move))
		reply, _ := r.upgradeAll(false)
		assert.Equal(t, 3, reply.Changed)
		assert.Len(t, r.words(), 3)
	})
}

// So may one that moves entries to another collection. One that shows no progress is not reported as complete.
func TestUpgradeRepeatsAMigrationOfEntries(t *testing.T) {
	moved := durable.Collection[string]{Name: "moved"}
	for outcome, deletes := range map[keeper.Outcome]bool{keeper.Upgraded: true, keeper.Rejected: false} {
		move := durable.Migrate(func(_ *tallyState, t *durable.Turn) bool {
			for _, item := range words.Range(t, durable.Range{Limit: 10}) {
				moved.Set(t, fmt.Sprint(moved.Count(t)), item.Value)
				if deletes {
					words.Delete(t, item.Key)
				}
			}
			return false
		})
		inBothForms(t, releaseOf(1), func(t *testing.T, r *liveRig) {
			r.ask("run", []step{{Do: "fill", Key: "k", N: 35, Value: "old"}})
			r.deploy(releaseOf(1, move))
			reply, _ := r.upgradeAll(false)
			assert.Equal(t, outcome, reply.Outcome)
			last := slices.Max(slices.Collect(maps.Keys(r.words()))) // the moved keys are digits
			assert.Equal(t, !deletes, last[0] == 'k')
		})
	}
}

func TestUpgradeEndsAMigrationThatDoesNot(t *testing.T) {
	rotate := durable.Migrate(func(_ *tallyState, t *durable.Turn) bool {
		oldest := words.Range(t, durable.Range{Limit: 1})[0]
		words.Delete(t, oldest.Key)
		words.Set(t, oldest.Key+"x", "new")
		return false
	})
	inBothForms(t, releaseOf(1), func(t *testing.T, r *liveRig) {
		r.ask("run", []step{{Do: "set", Key: "k", Value: "old"}})
		r.deploy(releaseOf(1, rotate))
		reply, _ := r.upgradeAll(false)
		assert.Equal(t, keeper.Rejected, reply.Outcome)
	})
}

func TestUpgradeThatIsRejected(t *testing.T) {
	alarm := durable.Migrate(func(s *tallyState, t *durable.Turn) bool {
		cmdRing.At(t, t.Now(), 0)
		s.N++
		return true
	})
	for name, kind := range map[string]sharding.Kind{
		"the migration sets an alarm": releaseOf(2, hundredfold, alarm),
		"the state is too old": durable.New("t", durable.Options[tallyState]{Version: 2, MinVersion: 2},
			durable.On(durable.Command[tallyState, []step, []string]{Name: "run"}, runSteps)),
	} {
		t.Run(name, func(t *testing.T) {
			inBothForms(t, releaseOf(1), func(t *testing.T, r *liveRig) {
				r.ask("add", 5)
				r.deploy(kind)
				before := r.stored()
				reply, _ := r.upgradeAll(false)
				assert.Equal(t, [3]any{keeper.Rejected, 1, 1}, [3]any{reply.Outcome, reply.OldVersion, reply.Version})
				assert.Equal(t, before, r.stored())
			})
		})
	}
}

// The upgrade stops at the entry that fails, and names it.
func TestUpgradeOfABadEntry(t *testing.T) {
	inBothForms(t, releaseOf(1), func(t *testing.T, r *liveRig) {
		r.ask("run", []step{{Do: "fill", Key: "a", N: 20, Value: "old"}, {Do: "set", Key: "b", Value: "again"}})
		r.deploy(releaseOf(2, hundredfold, shouting))
		reply, _ := r.upgradeAll(false)
		assert.Equal(t, [2]any{keeper.Rejected, 20}, [2]any{reply.Outcome, reply.Changed})
		assert.Contains(t, reply.Detail, `"b"`)
		assert.Equal(t, "again", r.words()["b"])
	})
}

// describedAs is a service whose description and turns come from different replicas.
type describedAs struct {
	contract.Served
	version int
}

func (d describedAs) Describe() contract.Description { return contract.Description{Version: d.version} }

type releasedLibrary struct{ textService }

func (releasedLibrary) Turns(_ context.Context, e *contract.Entity) (*contract.Result, error) {
	return &contract.Result{Turns: []contract.Outcome{{Bad: new("unknown answer " + e.Turns[0].Answer)}}}, nil
}

type otherService struct {
	*dataRig
	service contract.Service
}

func (o otherService) Service() contract.Service { return o.service }

func TestUpgradeThatCannotRun(t *testing.T) {
	upgrade := keeper.EncodeData(keeper.FormatBulk, keeper.DataRequest{Op: keeper.Upgrade})
	t.Run("a replica has older code", func(t *testing.T) {
		r := &liveRig{dataRig: dataRig{t: t}, wired: &wiredService{}}
		r.deploy(releaseOf(1))
		r.ask("add", 5)
		r.wired.served = describedAs{r.wired.served, 2}
		assert.True(t, r.send(upgrade)[0].NotStarted)
	})
	t.Run("a released library", func(t *testing.T) {
		r := newServiceRig(t)
		r.set("good", "1")
		e := r.kind.NewKeeper().(*machine.Entity)
		require.NoError(t, e.Load(r, otherService{r, &releasedLibrary{}}))
		out := e.Handle(sharding.Incoming{Context: r, Now: r.now(), Payload: upgrade})
		reply, err := keeper.DecodeData[keeper.DataReply](out.Reply)
		require.NoError(t, err)
		assert.Equal(t, keeper.Conflict, reply.Outcome)
		assert.Empty(t, out.Rows)
	})
}

func TestEntryUpgradeNeedsAVersion(t *testing.T) {
	assert.Panics(t, func() { releaseOf(1, shouting) })
}

// The shared name undoes nothing if it stands for two runs, whether or not those have names.
func TestRevertOfSeveralUpgrades(t *testing.T) {
	same := durable.From[tallyState](2, func(s tallyState) tallyState { return s })
	for _, runs := range [][2]string{{"a", "b"}, {}} {
		inBothForms(t, releaseOf(1), func(t *testing.T, r *liveRig) {
			r.ask("add", 5)
			for i, kind := range []sharding.Kind{releaseOf(2, hundredfold), releaseOf(3, hundredfold, same)} {
				r.deploy(kind)
				r.operate(keeper.DataRequest{Op: keeper.Upgrade, Run: runs[i]})
			}
			reply := r.operate(keeper.DataRequest{Op: keeper.Revert, Release: keeper.ByUpgrade, Force: true})
			assert.Equal(t, keeper.Conflict, reply.Outcome)
		})
	}
}

// A purged entity is no gap in the history.
func TestRevertAfterAPurge(t *testing.T) {
	r := &dataRig{t: t, kind: tallyKind(1)}
	r.data(keeper.DataRequest{Op: keeper.Put, State: []byte(`{"N":1}`)})
	before := r.now().Add(time.Second)
	r.elapsed += time.Minute
	require.Equal(t, keeper.Purged, r.data(keeper.DataRequest{Op: keeper.Purge}).Outcome)
	r.elapsed += time.Minute
	assert.Equal(t, keeper.Unchanged, r.data(keeper.DataRequest{Op: keeper.Revert, To: before.UnixMilli()}).Outcome)
}

// v0.7.0 has upgraded two entities twice, and then purged one.
func TestRevertOfReleasedData(t *testing.T) {
	text, err := os.ReadFile("../../../internal/cli/testdata/upgraded-3e348fd8.backup")
	require.NoError(t, err)
	file, err := backup.NewReader(bytes.NewReader(text))
	require.NoError(t, err)
	rigs := map[string]*dataRig{}
	for _, id := range []string{"upgraded", "purged"} {
		r := &dataRig{t: t, kind: durable.New("t", durable.Options[keeper.ServiceState]{}), service: &textService{}}
		rigs[id], r.elapsed = r, time.UnixMilli(file.Began).Sub(r.now())+time.Minute
	}
	require.NoError(t, file.Each(func(p backup.Page) error {
		for _, row := range p.Rows {
			if r := rigs[string(row.Entity)]; r != nil {
				r.Write(sharding.Row{Key: row.Key, Value: row.Value})
			}
		}
		return nil
	}))
	reply := rigs["upgraded"].data(keeper.DataRequest{Op: keeper.Revert, Release: keeper.ByUpgrade})
	assert.Equal(t, keeper.Conflict, reply.Outcome, reply.Detail)
	reply = rigs["purged"].data(keeper.DataRequest{Op: keeper.Revert, To: file.Began - 30_000})
	assert.Equal(t, keeper.Unchanged, reply.Outcome, reply.Detail)
}

// An entity that had only been looked at by some time was created after it.
func TestRevertDeletesWhatWasCreatedLater(t *testing.T) {
	inBothForms(t, releaseOf(1), func(t *testing.T, r *liveRig) {
		r.operate(keeper.DataRequest{Op: keeper.History})
		revert := keeper.DataRequest{Op: keeper.Revert, To: r.now().Add(time.Second).UnixMilli(), DeleteCreated: true}
		r.elapsed += time.Minute
		r.ask("add", 5)
		require.Equal(t, keeper.Deleted, r.operate(revert).Outcome)
		r.operate(keeper.DataRequest{Op: keeper.Revert, Release: keeper.ByRevert})
		assert.Equal(t, "5", r.ask("add", 0))
	})
}

// An entity had no state between its purge and its next write, also if it has stayed in memory.
func TestRevertToATimeAfterAPurge(t *testing.T) {
	inBothForms(t, releaseOf(1), func(t *testing.T, r *liveRig) {
		r.ask("add", 5)
		r.elapsed += time.Minute
		r.operate(keeper.DataRequest{Op: keeper.Purge})
		revert := keeper.DataRequest{Op: keeper.Revert, To: r.now().Add(time.Second).UnixMilli(), DeleteCreated: true}
		r.elapsed += time.Minute
		assert.Equal(t, keeper.Unchanged, r.operate(revert).Outcome)
		r.ask("add", 5)
		assert.Equal(t, keeper.Deleted, r.operate(revert).Outcome)
	})
}

// An entity can have a log or an alarm before it has a state. No revert would bring those back.
func TestRevertKeepsAnEarlierLogOrAlarm(t *testing.T) {
	kind := releaseOf(1,
		durable.On(durable.Command[tallyState, int, int]{Name: "append"},
			func(_ *tallyState, t *durable.Turn, n int) (int, error) { t.Append(n); return n, nil }),
		durable.On(durable.Command[tallyState, int, int]{Name: "alarm"},
			func(_ *tallyState, t *durable.Turn, n int) (int, error) {
				cmdRing.At(t, t.Now().Add(time.Hour), n)
				return n, nil
			}))
	for _, command := range []string{"append", "alarm"} {
		inBothForms(t, kind, func(t *testing.T, r *liveRig) {
			revert := keeper.DataRequest{Op: keeper.Revert, To: r.now().UnixMilli(), DeleteCreated: true, Force: true}
			r.ask(command, 1)
			r.elapsed += time.Minute
			r.ask("add", 5)
			require.NotEqual(t, keeper.Deleted, r.operate(revert).Outcome, command)
			revert.To--
			assert.Equal(t, keeper.Deleted, r.operate(revert).Outcome, command)
		})
	}
	for _, removal := range []keeper.DataRequest{{Op: keeper.Purge}, {Op: keeper.Revert, DeleteCreated: true}} {
		for _, order := range [][2]string{{"alarm", "add"}, {"", "alarm"}} {
			inBothForms(t, kind, func(t *testing.T, r *liveRig) {
				removal.To = r.now().UnixMilli() - 1
				r.ask("add", 5)
				r.elapsed += time.Minute
				r.operate(removal)
				r.elapsed += time.Minute
				revert := keeper.DataRequest{Op: keeper.Revert, To: r.now().UnixMilli(), DeleteCreated: true}
				if order[0] != "" {
					r.ask("alarm", 1)
				}
				r.elapsed += time.Minute
				r.ask("add", 5)
				r.ask(order[1], 1)
				deleted := r.operate(revert).Outcome == keeper.Deleted
				assert.Equal(t, order[0] == "", deleted, "%v %v", removal.Op, order)
			})
		}
	}
}

// A creation time from a clock that was ahead does not show that the entity was created later.
func TestRevertKeepsWhatAWrongClockHasCreated(t *testing.T) {
	inBothForms(t, releaseOf(1), func(t *testing.T, r *liveRig) {
		r.elapsed = 24 * time.Hour
		r.ask("add", 5)
		r.elapsed = time.Minute
		revert := keeper.DataRequest{Op: keeper.Revert, To: r.now().UnixMilli(), DeleteCreated: true}
		assert.Equal(t, keeper.NoEarlierState, r.operate(revert).Outcome)
	})
}
