//go:build linux

package e2e

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

// command runs the command line against a node.
func (n *node) command(args ...string) error {
	if out, code := n.cli(args...); code != 0 {
		return errors.New(out)
	}
	return nil
}

// moveTo begins a move, as soon as the coordinator takes it.
func (n *node) moveTo(kind string, shard sharding.ShardID, to *node) {
	n.c.t.Helper()
	eventually(n.c.t, "the move begins", func() error {
		path := fmt.Sprintf("/cluster/shards/%s/%d/move?node=%s", kind, shard, to.name)
		return n.do(http.MethodPost, path, nil, nil)
	})
}

// awaitRest gives the owner of the kvs' only shard once that does not move, and why it is there.
func (n *node) awaitRest() (*node, string) {
	n.c.t.Helper()
	var why struct{ Node, State, Reason string }
	eventually(n.c.t, "the move has ended", func() error {
		if err := n.get("/cluster/shards/kv/0/explain", &why); err != nil || why.State == "homed" {
			return err
		}
		return errors.New("the shard is " + why.State)
	})
	return n.c.node(why.Node), why.Reason
}

// awaitCopying waits until a move has sent some of its snapshot.
func (n *node) awaitCopying() {
	n.c.t.Helper()
	eventually(n.c.t, "bytes are copied", func() error {
		var v struct{ Migrations []struct{ Bytes int } }
		if err := n.get("/cluster/migrations", &v); err != nil || len(v.Migrations) == 1 && v.Migrations[0].Bytes > 0 {
			return err
		}
		return fmt.Errorf("there are %+v", v.Migrations)
	})
}

const ballastEach = 32 << 10

// ballast is a document that cannot be compressed by much.
func ballast(i int) string {
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], uint64(i))
	raw := make([]byte, ballastEach/4*3)
	_, _ = rand.NewChaCha8(seed).Read(raw)
	return base64.StdEncoding.EncodeToString(raw)
}

// eachOf calls f for 0 to n-1, several at a time.
func eachOf(t *testing.T, n int, f func(i int) error) {
	t.Helper()
	var next atomic.Int64
	var wg sync.WaitGroup
	errs := make([]error, 8)
	for k := range errs {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && errs[k] == nil; i = int(next.Add(1)) - 1 {
				errs[k] = f(i)
			}
		})
	}
	wg.Wait()
	require.NoError(t, errors.Join(errs...))
}

// weigh puts so many bytes into kvs, and gives the function that reads all of them back.
func (n *node) weigh(bytes int) (readBack func(through *node)) {
	path := func(i int) string { return fmt.Sprint("/entities/kv/ballast-", i) }
	eachOf(n.c.t, bytes/ballastEach, func(i int) error {
		return n.do(http.MethodPost, path(i), []byte(`{"put":"`+ballast(i)+`"}`), nil)
	})
	return func(through *node) {
		eachOf(n.c.t, bytes/ballastEach, func(i int) error {
			var got struct{ Doc string }
			err := through.do(http.MethodPost, path(i), []byte(`{"get":true}`), &got)
			if err == nil && got.Doc != ballast(i) {
				err = fmt.Errorf("%s has another document, of %d bytes", path(i), len(got.Doc))
			}
			return err
		})
	}
}

// moveSteps hold a move up at one of its steps, by cutting the connection that the next one needs. Each gives the
// function that waits until the move has come so far.
var moveSteps = map[string]func(source, target *node) (reached func()){
	"planned": func(_, target *node) func() {
		require.NoError(target.c.t, target.fault("partition class=snapshots"))
		return func() {}
	},
	"copying": func(source, _ *node) func() { return source.awaitCopying },
	"in the set": func(source, _ *node) func() {
		return source.slowly("the handoff begins", func(p string) bool { return p == "switching" || p == "" })
	},
	"switched": func(source, _ *node) func() {
		return source.slowly("the target owns it", func(phase string) bool { return phase == "" })
	},
}

// slowly delays what a node says to its leader, and gives the function that waits for a phase; "": the move is over.
func (n *node) slowly(what string, is func(phase string) bool) (reached func()) {
	require.NoError(n.c.t, n.fault("delay by=200ms class=control dir=out"))
	return func() {
		eventually(n.c.t, what, func() error {
			var v struct{ Migrations []struct{ Phase string } }
			if err := n.get("/cluster/migrations", &v); err != nil {
				return err
			}
			if phase := append(v.Migrations, struct{ Phase string }{})[0].Phase; !is(phase) {
				return errors.New("it is " + phase)
			}
			return nil
		})
	}
}

// Source, target or leader is killed at a step of a move. The move goes on or is undone, and nothing is lost. Twelve
// rounds have each of them at each step.
func TestMovesThroughKills(t *testing.T) {
	beside(t)
	set := slices.Concat(quick, []string{"type.kv.shards=1", "migration.rate=1MiB/s"})
	c := keepers(t, set, func(n *node) { n.faulty = true })
	a := c.nodes[0]
	a.must(http.MethodPost, "/cluster/pause", nil, nil)
	readBack := a.weigh(1 << 20)
	l := startKeptLoad(t, c.nodes...)
	for round := range min(*rounds, 12) {
		l.progress(some())
		leader, _ := c.leader()
		source, _ := a.awaitRest()
		if source == leader { // each has one part
			a.moveTo("kv", 0, c.others(leader)[0])
			source, _ = a.awaitRest()
		}
		target := slices.DeleteFunc(c.others(source), func(n *node) bool { return n == leader })[0]
		step := []string{"copying", "in the set", "switched", "planned"}[round%4]
		reached := moveSteps[step](source, target)
		source.moveTo("kv", 0, target)
		reached()
		victim := []*node{source, target, leader}[round%3]
		victim.kill()
		for _, n := range c.others(victim) {
			require.NoError(t, n.fault("heal"))
		}
		victim.start()
		victim.awaitReady()
		owner, why := a.awaitRest()
		t.Logf("%s to %s, %s; %s is killed: %s has it (%s)", source.name, target.name, step, victim.name,
			owner.name, why)
	}
	l.progress(some())
	l.end()
	readBack(a)
}

// An operator ends a move, and another one ends because more is written than copied. The owner serves all along.
func TestMovesThatAreGivenUp(t *testing.T) {
	beside(t)
	set := slices.Concat(calm, []string{"type.kv.shards=1", "migration.rate=4KiB/s", "migration.pause_log=1MiB"})
	c := keepers(t, set, nil)
	a := c.nodes[0]
	readBack := a.weigh(2 << 20)
	source, _ := a.awaitRest()
	for reason, end := range map[string]func(){
		"an operator has ended it": func() { require.NoError(t, a.command("shard", "abort", "kv", "0")) },
		"writes outrun copying":    func() { a.weigh(4 << 20) }, // the first half is stored, and adds only deltas
	} {
		a.moveTo("kv", 0, c.others(source)[0])
		a.awaitCopying()
		end()
		owner, why := a.awaitRest()
		require.Equal(t, source.name, owner.name)
		require.Contains(t, why, reason)
	}
	readBack(a)
}

// The target's disk fills up during the snapshot. The shard stays where it is, and moves once there is room.
func TestMoveOntoADiskThatFills(t *testing.T) {
	beside(t)
	power := supplyPower(t)
	c := keepers(t, slices.Concat(calm, []string{"type.kv.shards=1", "migration.rate=256KiB/s"}), power.plug)
	readBack := c.nodes[0].weigh(1 << 20)
	source, _ := c.nodes[0].awaitRest()
	target := c.others(source)[0]
	source.moveTo("kv", 0, target)
	source.awaitCopying()
	filler := power.fill(target)
	owner, why := source.awaitRest()
	require.Equal(t, source.name, owner.name, why)
	require.Contains(t, why, "free space on it")
	readBack(source)

	require.NoError(t, os.Remove(filler))
	eventually(t, "it moves", func() error { return source.command("shard", "move", "kv", "0", target.name, "--wait") })
	readBack(target)
}

// A drain and a leave take the state along: afterwards the disks of those nodes are needed no more.
func TestDrainAndLeaveMoveState(t *testing.T) {
	beside(t)
	c := keepers(t, calm, nil)
	a, drained, leaves := c.nodes[0], c.nodes[1], c.nodes[2]
	readBack := a.weigh(4 << 20)
	l := startKeptLoad(t, a)
	l.progress(100)
	require.NoError(t, a.command("cluster", "drain", drained.name, "--wait", "2m"))
	a.awaitWithout(drained)
	require.NoError(t, leaves.command("cluster", "leave", "--wait"))
	require.Zero(t, leaves.awaitEnd())
	require.NoError(t, os.RemoveAll(leaves.data()))
	a.awaitShards("all is on one node", func(s shardRow) bool { return s.State == "homed" && s.Node == a.name })
	l.progress(100)
	l.end()
	readBack(a)
}

// A shard of 1 GiB moves five times under 2 000 writes a second, and all is read back. A write counts from when it was
// due, so those that a pause holds up count in full.
func TestLongLargeMove(t *testing.T) {
	const writers, every = 100, 50 * time.Millisecond
	c := keepers(t, slices.Concat(calm, []string{"type.kv.shards=1", "type.kv.max_entities=1000"}), nil)
	a := c.nodes[0]
	a.must(http.MethodPost, "/cluster/pause", nil, nil)
	readBack := a.weigh(1 << 30)

	var wg sync.WaitGroup
	var stop atomic.Bool
	defer wg.Wait()
	defer stop.Store(true)
	began, waits := time.Now(), make([][]time.Duration, writers)
	path := func(w, n int) string { return fmt.Sprintf("/entities/kv/w%d-%d", w, n%4) }
	for w := range writers {
		wg.Go(func() {
			for n := 0; !stop.Load(); n++ {
				due := began.Add(time.Duration(n)*every + time.Duration(w)*every/writers)
				<-time.After(time.Until(due))
				var got struct{ Version int }
				body := fmt.Appendf(nil, `{"put":"%d%s"}`, n, strings.Repeat(".", 100))
				if err := a.do(http.MethodPost, path(w, n), body, &got); err != nil || got.Version != n/4+1 {
					t.Errorf("write %d of writer %d has version %d: %v", n, w, got.Version, err)
					return
				}
				waits[w] = append(waits[w], time.Since(due))
			}
		})
	}
	var switches []time.Duration
	for range 5 {
		source, _ := a.awaitRest()
		target, since := c.nodes[(slices.Index(c.nodes, source)+1)%3], time.Now()
		a.moveTo("kv", 0, target)
		owner, why := a.awaitRest()
		require.Equal(t, target.name, owner.name, why)
		switches = append(switches, time.Since(began))
		t.Logf("moved in %s: %.0f MiB/s", time.Since(since).Round(time.Millisecond), 1024/time.Since(since).Seconds())
	}
	<-time.After(time.Second / 2) // the writes after the last switch count too
	stop.Store(true)
	wg.Wait()
	var near []time.Duration
	for _, at := range switches {
		from := len(near)
		for _, its := range waits {
			n := min(int(at/every), len(its))
			near = append(near, its[max(n-10, 0):min(n+10, len(its))]...)
		}
		t.Logf("the longest write within half a second of a switch: %s", slices.Max(near[from:]))
	}
	slices.Sort(near)
	judge(t, "99 of 100 writes at the switches are answered", near[len(near)*99/100], 100*time.Millisecond)
	all := slices.Sorted(slices.Values(slices.Concat(waits...)))
	t.Logf("%d writes, %.0f a second: median %s, longest %s", len(all), float64(len(all))/time.Since(began).Seconds(),
		all[len(all)/2], all[len(all)-1])
	judge(t, "99 of 100 writes are answered", all[len(all)*99/100], 100*time.Millisecond)
	for w, its := range waits {
		for n := max(len(its)-4, 0); n < len(its); n++ {
			var got struct{ Version int }
			a.must(http.MethodPost, path(w, n), []byte(`{"get":true}`), &got)
			require.Equal(t, n/4+1, got.Version)
		}
	}
	readBack(a)
}
