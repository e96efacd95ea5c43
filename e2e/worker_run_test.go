//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// stubbornProgram locks a file for its shard, and passes the lock to processes that ignore SIGTERM and leave its group.
// So the kernel knows whether any process of the last owner is left.
const stubbornProgram = `
exec 9>>"$DIR/$DROVER_SHARD.lock"
flock -n 9 || echo "shard $DROVER_SHARD of $DROVER_SHARDS in $DROVER_WORKER" >>"$DIR/overlaps"
if [ -e "$DIR/stubborn" ]; then trap '' TERM; fi
sleep 600 &
setsid sleep 600 &
(env -i setsid sleep 600 &)
echo "$DROVER_WORKER" >"$DIR/$DROVER_SHARD.owner"
wait`

// claimingHook keeps a worker's shards in a file, and notes one that another's file has too.
const claimingHook = `
if rm "$DIR/$DROVER_WORKER.fails-once" 2>/dev/null; then exit 1; fi
cut -d' ' -f1 >"$DIR/$DROVER_WORKER.next"
if [ -e "$DIR/$DROVER_WORKER.broken" ] && [ -s "$DIR/$DROVER_WORKER.next" ]; then exit 1; fi
mv "$DIR/$DROVER_WORKER.next" "$DIR/$DROVER_WORKER.set"
cat "$DIR"/*.set | sort | uniq -d >>"$DIR/overlaps"`

// wrappers are the processes of drover worker run on one node.
type wrappers struct {
	t      *testing.T
	node   *node
	group  *cluster
	dir    string
	shards int
}

func newWrappers(t *testing.T, shards int, keys ...string) *wrappers {
	n := newCluster(t, append(quickNodes, "raft.heartbeat_timeout=4s", "sharding.lease_ttl=20s")...).add("a")
	n.config = withWorkerType(t, "", shards, append(keys, `worker.lease = "4s"`,
		"config = { threshold = 1, max_moves = 100 }")...)
	n.start()
	n.awaitReady()
	return &wrappers{t: t, node: n, group: newCluster(t), dir: t.TempDir(), shards: shards}
}

func (w *wrappers) start(name, script string, flags ...string) *node {
	p := &node{c: w.group, name: name, dir: w.t.TempDir()}
	args := append([]string{"worker", "run", workerType, "--address", w.node.http, "--name", name}, flags...)
	cmd := exec.Command(drover, append(args, "--", "sh", "-c", script)...)
	cmd.Env = append(os.Environ(), "DIR="+w.dir)
	p.spawn(cmd)
	w.group.nodes = append(w.group.nodes, p)
	return p
}

func (w *wrappers) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(w.dir, name))
	return strings.TrimSpace(string(text))
}

func (w *wrappers) touch(name string) {
	require.NoError(w.t, os.WriteFile(filepath.Join(w.dir, name), nil, 0o600))
}

// until waits for a condition.
func (w *wrappers) until(what string, holds func() bool) {
	w.t.Helper()
	eventually(w.t, what, func() error {
		if !holds() {
			return errNotYet
		}
		return nil
	})
}

// await waits until these workers share all shards evenly.
func (w *wrappers) await(count func(name string) int, workers ...*node) {
	w.t.Helper()
	eventually(w.t, "the shards are shared", func() error {
		for _, p := range workers {
			if n := count(p.name); n != w.shards/len(workers) {
				return fmt.Errorf("%s has %d", p.name, n)
			}
		}
		return nil
	})
	require.Empty(w.t, w.read("overlaps"))
}

func (w *wrappers) programs(name string) (n int) {
	for shard := range w.shards {
		if w.read(fmt.Sprint(shard, ".owner")) == name {
			n++
		}
	}
	return n
}

func (w *wrappers) claims(name string) int { return len(strings.Fields(w.read(name + ".set"))) }

// supervisorOf returns the PID of a wrapper's only child.
func supervisorOf(t *testing.T, p *node) int {
	lists, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", p.cmd.Process.Pid))
	require.NoError(t, err)
	var children string
	for _, list := range lists {
		text, _ := os.ReadFile(list)
		children += string(text)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(children))
	require.NoError(t, err)
	return pid
}

// No process of a shard outlives its lease or its handoff, whatever happens to the wrapper.
func TestWorkerRunEndsAllProcesses(t *testing.T) {
	beside(t)
	w := newWrappers(t, 12, "worker.expect = 4", `worker.timeout = "2s"`)
	var all []*node
	for _, name := range []string{"stays", "paused", "killed", "stopped"} {
		all = append(all, w.start(name, stubbornProgram))
	}
	stays, paused, killed, stopped := all[0], all[1], all[2], all[3]
	w.await(w.programs, all...)
	w.touch("stubborn")
	stopped.terminate()
	w.await(w.programs, stays, paused, killed)
	killed.kill()
	w.await(w.programs, stays, paused)
	paused.pause()
	require.NoError(t, syscall.Kill(supervisorOf(t, paused), syscall.SIGSTOP))
	w.await(w.programs, stays)
	paused.resume()
	w.await(w.programs, stays, paused) // the programs ignore SIGTERM, so this takes worker.timeout and a lease
}

// If the supervisor is killed, even in a handoff, each program's group still ends.
func TestWorkerRunOutlivesNoSupervisor(t *testing.T) {
	beside(t)
	w := newWrappers(t, 2, "worker.expect = 2")
	program := strings.ReplaceAll(stubbornProgram, "setsid", "")
	// SIGTERM ends this one's first process, but not the others.
	lasting := `(` + program + `) & echo $$ >"$DIR/first"; wait`
	w.touch("stubborn")
	stays, killed := w.start("stays", program), w.start("killed", lasting)
	w.await(w.programs, stays, killed)
	killed.signal(syscall.SIGTERM)
	w.until("the handoff has begun", func() bool {
		_, err := os.Stat("/proc/" + w.read("first"))
		return err != nil
	})
	require.NoError(t, syscall.Kill(supervisorOf(t, killed), syscall.SIGKILL))
	require.Equal(t, 1, killed.awaitEnd())
	require.Contains(t, killed.log(), "supervises the programs has ended")
	w.await(w.programs, stays)
}

// A hook withdraws its shards before another worker gets them, even if the wrapper is paused or killed.
func TestWorkerRunWithAHook(t *testing.T) {
	beside(t)
	w := newWrappers(t, 12, "worker.expect = 4")
	require.NoError(t, os.WriteFile(filepath.Join(w.dir, "stays.set"), []byte("99\n"), 0o600)) // from an earlier run
	var all []*node
	for _, name := range []string{"stays", "paused", "killed", "stopped"} {
		all = append(all, w.start(name, claimingHook, "--hook"))
	}
	stays, paused, killed, stopped := all[0], all[1], all[2], all[3]
	w.await(w.claims, all...)
	stopped.terminate()
	w.await(w.claims, stays, paused, killed)
	w.touch("killed.fails-once")
	killed.kill()
	w.await(w.claims, stays, paused)
	paused.pause()
	w.await(w.claims, stays)
	paused.resume()
	w.await(w.claims, stays, paused)

	w.node.pause()
	w.until("both have withdrawn their shards", func() bool { return w.claims("stays")+w.claims("paused") == 0 })
	w.node.resume()
	w.await(w.claims, stays, paused)

	require.NoError(t, syscall.Kill(supervisorOf(t, paused), syscall.SIGKILL))
	w.await(w.claims, stays)
}

// A program that fails is tried elsewhere, and an unhealthy worker loses its shards.
func TestWorkerRunReportsFailures(t *testing.T) {
	beside(t)
	w := newWrappers(t, 2, "worker.expect = 3")
	broken := w.start("broken", "exit 3")
	stays := w.start("stays", stubbornProgram)
	sick := w.start("sick", stubbornProgram, "--health", `if [ -e "$DIR/sick" ]; then echo no disk; exit 1; fi`)
	w.await(w.programs, stays, sick)
	require.Contains(t, broken.log(), "exit status 3")
	w.touch("sick")
	w.await(w.programs, stays)
	require.Contains(t, cli(t, "cluster", "workers", workerType, "--address", w.node.http), "no disk")
}

// By default, systemd signals all processes of a unit, so a program may end before the wrapper has seen its own signal.
func TestWorkerRunCountsNoFailureInAStop(t *testing.T) {
	beside(t)
	w := newWrappers(t, 2, "worker.expect = 2")
	stays := w.start("stays", stubbornProgram)
	// If the handoff is slow, the program starts again and lingers, so only its first start may take the lock.
	once := `if [ -e "$DIR/pid" ]; then exec sleep 600; fi; echo $$ >"$DIR/pid"; `
	stopped := w.start("stopped", once+stubbornProgram, "--linger", "2s")
	w.await(w.programs, stays, stopped)
	program, err := strconv.Atoi(w.read("pid"))
	require.NoError(t, err)
	w.node.pause() // no handoff comes first
	stopped.signal(syscall.SIGTERM)
	require.NoError(t, syscall.Kill(-program, syscall.SIGTERM))
	w.until("it has noticed", func() bool { return strings.Contains(stopped.log(), "shard=") })
	w.node.resume()
	require.Zero(t, stopped.awaitEnd())
	w.await(w.programs, stays)
	require.NotContains(t, stopped.log(), "handler has failed")
}

// A wrapper that is resumed between SIGTERM and the end of its lease keeps its shards. They must work again, or move.
func TestWorkerRunAfterALateRenewal(t *testing.T) {
	beside(t)
	w := newWrappers(t, 1, `worker.timeout = "1h"`)
	p := w.start("hangs", `echo start >>"$DIR/log"; trap 'echo term >>"$DIR/log"' TERM; while :; do sleep 0.05; done`)
	w.until("it runs", func() bool { return w.read("log") == "start" })
	p.pause()
	w.until("it has SIGTERM", func() bool { return strings.Contains(w.read("log"), "term") })
	p.resume()
	w.until("it runs again", func() bool { return strings.HasSuffix(w.read("log"), "\nstart") })

	w = newWrappers(t, 1, `worker.timeout = "5s"`)
	p = w.start("hook", claimingHook, "--hook")
	w.await(w.claims, p)
	healthy := w.start("healthy", claimingHook, "--hook")
	w.touch("hook.broken")
	p.pause()
	w.until("it has withdrawn its shard", func() bool { return w.claims("hook") == 0 })
	p.resume()
	w.await(w.claims, healthy)
}

// The end of a shard signals its descendants in other groups, and spares those of other shards.
func TestWorkerRunTellsDescendantsApart(t *testing.T) {
	beside(t)
	w := newWrappers(t, 2, `worker.timeout = "1h"`)
	p := w.start("w1", `
if [ "$DROVER_SHARD" = 1 ]; then sleep 0.2; echo `+"\xe9"+` >>"$DIR/ends"; exit; fi
(env -i setsid sh -c 'echo $$ >"$0/daemon"; exec sleep 600' "$DIR" &)
trap : TERM
setsid -w sleep 600`, "--leave-timeout", "1h")
	w.until("shard 1 has ended four times", func() bool {
		return strings.Count(w.read("ends"), "\xe9") >= 4 && w.read("daemon") != ""
	})
	require.DirExists(t, "/proc/"+w.read("daemon"))
	p.terminate()
	require.NoDirExists(t, "/proc/"+w.read("daemon"))
}
