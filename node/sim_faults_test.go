package node

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/testkit/memnet"
	"github.com/droverhq/drover/sharding"
)

// simFault is one kind of fault. inject begins it at a machine that no other fault has taken, and heal ends it.
type simFault struct {
	name   string
	inject func(s *simulation, m *simMachine) (heal func())
	alone  bool // the guarantees do not cover it together with others, or it takes all machines
	// The following promises hold if it is the only fault in a healthy cluster.
	planned  bool // it loses no tell
	failover bool // the other nodes serve everything within failoverBound
	harmless bool // Sends are answered within harmlessBound of its end
}

var simFaults = []simFault{
	{name: "kill", inject: (*simulation).kill, failover: true},
	{name: "power-loss", inject: (*simulation).powerLoss, failover: true},
	{name: "outage", inject: (*simulation).outage, alone: true},
	{name: "lost-writes", inject: (*simulation).loseWrites, alone: true, failover: true},
	{name: "lost-disk", inject: (*simulation).loseDisk, alone: true, failover: true},
	{name: "new-disks", inject: (*simulation).replaceDisks, alone: true},
	{name: "pause", inject: func(_ *simulation, m *simMachine) func() { return m.pause() }, failover: true},
	{name: "isolate", inject: (*simulation).isolate, failover: true},
	{name: "partition", inject: (*simulation).partition},
	{name: "one-way", inject: (*simulation).oneWay},
	{name: "delay", inject: (*simulation).delay},
	{name: "loss", inject: (*simulation).loss},
	{name: "reset", inject: (*simulation).reset, harmless: true},
	{name: "slow-disk", inject: (*simulation).slowDisk},
	{name: "hung-disk", inject: func(_ *simulation, m *simMachine) func() { return m.disk.stall() }},
	{name: "clock-step", inject: (*simulation).clockStep},
	{name: "clock-jump", inject: (*simulation).clockJump, alone: true},
	{name: "burst", inject: (*simulation).overload, planned: true, harmless: true},
	{name: "restart", inject: (*simulation).restart, planned: true, harmless: true},
	{name: "leave", inject: (*simulation).leave, planned: true},
	{name: "drain", inject: (*simulation).drain, planned: true, harmless: true},
	{name: "move", inject: (*simulation).move, planned: true, harmless: true},
	{name: "reshard", inject: (*simulation).reshard, planned: true, harmless: true},
	{name: "deploy", inject: (*simulation).deploy, planned: true, harmless: true},
	{name: "unmount", inject: (*simulation).unmountBackups, planned: true, harmless: true},
	{name: "backup", inject: (*simulation).takeBackup, planned: true, harmless: true},
}

// selectFaults returns the faults that a comma-separated list names, in the order of simFaults. Empty selects all.
func selectFaults(list string) (selected []simFault, err error) {
	if list == "" {
		return simFaults, nil
	}
	names := strings.Split(list, ",")
	var known []string
	for _, f := range simFaults {
		known = append(known, f.name)
		if slices.Contains(names, f.name) {
			selected = append(selected, f)
		}
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("unknown fault %q: choose from %s", name, strings.Join(known, ","))
		}
	}
	return selected, nil
}

// A misspelt fault must not let a run pass without it.
func TestSelectFaults(t *testing.T) {
	for _, list := range []string{"kil", "reset,drian", "reset,", "reset, drain"} {
		_, err := selectFaults(list)
		require.Error(t, err, list)
	}
	selected, err := selectFaults("drain,reset,drain")
	require.NoError(t, err)
	require.Len(t, selected, 2)
	require.Equal(t, "reset", selected[0].name, "the order in the list must not change a seed")
}

// episode injects one fault, or several that overlap, under load. It then heals them, and checks the recovery.
func (s *simulation) episode() {
	s.episodes++
	faults, victims := s.chooseFaults()
	single := len(faults) == 1
	s.single = single
	tells := s.startTells(victims[len(victims)-1])
	var heals []func()
	for i, f := range faults {
		s.bank.burst(8, 100*time.Millisecond)
		s.bank.burst(4, 3*time.Second)
		s.sleep(between(s.rand, time.Millisecond, 100*time.Millisecond))
		s.faultf("%s at %s", f.name, victims[i])
		heals = append(heals, f.inject(s, victims[i]))
		if !single {
			s.sleep(between(s.rand, 10*time.Millisecond, 5*time.Second))
		}
	}
	lasts := between(s.rand, 100*time.Millisecond, 30*time.Second)
	if single && faults[0].failover && lasts > 2*time.Second {
		s.checkFailover()
	}
	s.sleep(lasts)
	s.rand.Shuffle(len(heals), func(i, j int) { heals[i], heals[j] = heals[j], heals[i] })
	s.bank.burst(4, time.Second)
	s.faultf("healing")
	for _, heal := range heals {
		heal()
	}
	s.faultf("healed")
	bound := recoveryBound
	if single && faults[0].harmless {
		bound = harmlessBound
	}
	s.checkProgress(bound)
	if !single || !faults[0].planned {
		s.sleep(diagnosisDelay)
	}
	s.awaitHealthy()
	tells.check(single && faults[0].planned)
}

// chooseFaults returns up to three faults, and the machines in the order in which the faults take them.
func (s *simulation) chooseFaults() (faults []simFault, victims []*simMachine) {
	for range []int{1, 1, 2, 3}[s.rand.IntN(4)] {
		faults = append(faults, s.kinds[s.rand.IntN(len(s.kinds))])
		if faults[len(faults)-1].alone {
			faults = faults[len(faults)-1:]
			break
		}
	}
	victims = slices.Clone(s.machines)
	s.rand.Shuffle(len(victims), func(i, j int) { victims[i], victims[j] = victims[j], victims[i] })
	if leader := slices.IndexFunc(victims, (*simMachine).leads); s.rand.IntN(3) == 0 && leader >= 0 {
		victims[0], victims[leader] = victims[leader], victims[0]
	}
	return faults, victims
}

func (m *simMachine) leads() bool {
	p := m.process.Load()
	return p != nil && p.raft != nil && p.raft.Leads()
}

// other returns another machine than m.
func (s *simulation) other(m *simMachine) *simMachine {
	i := slices.Index(s.machines, m)
	return s.machines[(i+1+s.rand.IntN(len(s.machines)-1))%len(s.machines)]
}

// awaitSync often waits until the machine is in the middle of a sync, where a crash has the most to lose.
func (s *simulation) awaitSync(m *simMachine) {
	if s.rand.IntN(3) > 0 {
		select {
		case <-m.disk.syncing:
		case <-time.After(time.Second):
		}
	}
}

func (s *simulation) kill(m *simMachine) (heal func()) {
	s.awaitSync(m)
	wait := m.crash(false)
	return func() {
		wait()
		m.start()
	}
}

func (s *simulation) powerLoss(m *simMachine) (heal func()) {
	s.awaitSync(m)
	return s.cutPower(m)
}

func (s *simulation) disconnect(m *simMachine) (heal func()) {
	return s.setLinks(memnet.Link{Down: true}, func(from, to string) bool { return from == m.name || to == m.name })
}

func (s *simulation) cutPower(m *simMachine) (heal func()) {
	reconnect := s.disconnect(m)
	wait := m.crash(true)
	return func() {
		wait()
		reconnect()
		m.start()
	}
}

// loseWrites is a power loss in which the disk drops the last writes that it has confirmed.
func (s *simulation) loseWrites(m *simMachine) (heal func()) {
	m.disk.volatile.Store(true)
	defer m.disk.volatile.Store(false)
	s.bank.burst(8, 100*time.Millisecond)
	s.sleep(between(s.rand, 50*time.Millisecond, 200*time.Millisecond))
	start := s.cutPower(m)
	return func() { // an operator has deleted the first corrupt store, since a node keeps only two
		require.NoError(s.t, m.fs.RemoveAll(filepath.Join(m.cfg.DataDir, "store.corrupt-1")))
		start()
	}
}

// loseDisk replaces a machine with an empty one of the same name.
func (s *simulation) loseDisk(m *simMachine) (heal func()) {
	reconnect := s.disconnect(m)
	wait := m.crash(true)
	return func() {
		wait()
		err := os.RemoveAll(m.cfg.DataDir)
		require.NoError(s.t, err)
		m.fs, err = newStoreFS(m.cfg.DataDir)
		require.NoError(s.t, err)
		reconnect()
		m.start()
	}
}

// replaceDisks replaces three machines in turn, each as soon as the one before reports ready.
func (s *simulation) replaceDisks(*simMachine) (heal func()) {
	for _, i := range s.rand.Perm(len(s.machines))[:3] {
		m := s.machines[i]
		s.faultf("  replacing %s", m)
		s.bank.burst(4, time.Second)
		s.loseDisk(m)()
		if s.await(m.name+" is ready", healthyBound, m.process.Load().WaitReady); !s.ok() {
			break
		}
	}
	return func() {}
}

// outage is a power loss of all machines, which return one after the other. One disk may lose confirmed writes.
func (s *simulation) outage(first *simMachine) (heal func()) {
	cutFirst := s.powerLoss
	if s.rand.IntN(2) == 0 {
		s.faultf("  with lost writes")
		cutFirst = s.loseWrites
	}
	heals := []func(){cutFirst(first)}
	for _, m := range s.machines {
		if m != first {
			heals = append(heals, s.cutPower(m))
		}
	}
	return func() {
		for _, i := range s.rand.Perm(len(heals)) {
			heals[i]()
			s.sleep(between(s.rand, time.Millisecond, 5*time.Second))
		}
	}
}

func (s *simulation) restart(m *simMachine) (heal func()) {
	wait := m.terminate()
	return func() {
		wait()
		m.start()
	}
}

// leave is a restart under leave_on_shutdown, behind a load balancer.
func (s *simulation) leave(m *simMachine) (heal func()) {
	running := m.process.Load().cfg // only the shutdown reads these
	running.LeaveOnShutdown, running.ShutdownDelay = true, "7s"
	wait := m.terminate()
	return func() {
		wait()
		running.LeaveOnShutdown, running.ShutdownDelay = false, ""
		m.start()
	}
}

// linkFault is the condition of the links that it selects.
type linkFault struct {
	link    memnet.Link
	selects func(from, to string) bool
}

// setLinks adds a fault to the links. Where faults overlap, the worse condition holds.
func (s *simulation) setLinks(l memnet.Link, selects func(from, to string) bool) (heal func()) {
	fault := &linkFault{l, selects}
	s.links = append(s.links, fault)
	s.applyLinks()
	return func() {
		s.links = slices.DeleteFunc(s.links, func(f *linkFault) bool { return f == fault })
		s.applyLinks()
	}
}

func (s *simulation) applyLinks() {
	names := []string{simClients, "service"}
	for _, m := range s.machines {
		names = append(names, m.name)
	}
	for _, from := range names {
		for _, to := range names {
			var l memnet.Link
			for _, f := range s.links {
				if from != to && f.selects(from, to) {
					l = memnet.Link{
						Down: l.Down || f.link.Down, Loss: max(l.Loss, f.link.Loss),
						Delay: max(l.Delay, f.link.Delay), Jitter: max(l.Jitter, f.link.Jitter),
					}
				}
			}
			s.net.SetLink(from, to, l)
		}
	}
}

// across selects the links, in both directions, between some nodes and the others. Clients still reach all of them.
func (s *simulation) across(side ...*simMachine) func(from, to string) bool {
	inside := map[string]bool{}
	for _, m := range s.machines {
		inside[m.name] = slices.Contains(side, m)
	}
	return func(from, to string) bool {
		a, fromNode := inside[from]
		b, toNode := inside[to]
		return fromNode && toNode && a != b
	}
}

func (s *simulation) isolate(m *simMachine) (heal func()) {
	return s.setLinks(memnet.Link{Down: true}, s.across(m))
}

// partition splits the cluster, or cuts one link.
func (s *simulation) partition(m *simMachine) (heal func()) {
	other := s.other(m)
	if s.rand.IntN(2) == 0 {
		s.faultf("  %s and %s are on one side", m, other)
		return s.setLinks(memnet.Link{Down: true}, s.across(m, other))
	}
	s.faultf("  only the link to %s is cut", other)
	return s.setLinks(memnet.Link{Down: true}, linkOf(m, other))
}

func linkOf(a, b *simMachine) func(from, to string) bool {
	return func(from, to string) bool { return from == a.name && to == b.name || from == b.name && to == a.name }
}

func (s *simulation) oneWay(m *simMachine) (heal func()) {
	across, outbound := s.across(m), s.rand.IntN(2) == 0
	s.faultf("  outbound: %t", outbound)
	return s.setLinks(memnet.Link{Down: true}, func(from, to string) bool {
		return across(from, to) && (from == m.name) == outbound
	})
}

func (s *simulation) delay(m *simMachine) (heal func()) {
	d := between(s.rand, 5*time.Millisecond, time.Second)
	s.faultf("  %s", d)
	return s.setLinks(memnet.Link{Delay: d / 2, Jitter: d}, s.across(m))
}

func (s *simulation) loss(m *simMachine) (heal func()) {
	share := 0.3 * s.rand.Float64()
	s.faultf("  %.2f", share)
	return s.setLinks(memnet.Link{Loss: share}, s.across(m))
}

// reset is a firewall between two nodes that restarts: it drops packets for a moment, and forgets the connections.
func (s *simulation) reset(m *simMachine) (heal func()) {
	other, down := s.other(m), between(s.rand, 10*time.Millisecond, 600*time.Millisecond)
	s.faultf("  to %s, after %s", other, down)
	reconnect := s.setLinks(memnet.Link{Down: true}, linkOf(m, other))
	s.bank.burst(8, down)
	s.sleep(down)
	s.net.Reset(m.name, other.name)
	reconnect()
	return func() {}
}

func (s *simulation) slowDisk(m *simMachine) (heal func()) {
	latency := between(s.rand, 20*time.Millisecond, 2*time.Second)
	s.faultf("  %s", latency)
	m.disk.latency.Store(int64(latency))
	return func() { m.disk.latency.Store(int64(healthyLatency)) }
}

// maxClockStep is far below the time for which idempotency keys are kept.
const maxClockStep = 2 * time.Minute

func (s *simulation) clockStep(m *simMachine) (heal func()) {
	step := between(s.rand, time.Second, maxClockStep) * time.Duration(1-2*s.rand.IntN(2))
	s.faultf("  %s", step)
	return s.backUpDuring(m, m.stepClock(step))
}

// backUpDuring takes a backup through a machine whose clock is wrong, before it heals that.
func (s *simulation) backUpDuring(m *simMachine, heal func()) func() {
	return func() {
		if s.single {
			s.await("the node with the wrong clock", recoveryBound, m.process.Load().WaitReady)
			s.takeBackup(m)()
		}
		heal()
	}
}

func (m *simMachine) stepClock(step time.Duration) (heal func()) {
	m.wallStep.Store(int64(step))
	return func() {
		m.wallStep.Store(0)
		m.s.clockHealed.Store(time.Now().UnixNano())
	}
}

// clockError bounds the error of a time of day that a node has read lately.
func (s *simulation) clockError() time.Duration {
	isStepped := func(m *simMachine) bool { return m.wallStep.Load() != 0 }
	if slices.ContainsFunc(s.machines, isStepped) || time.Since(time.Unix(0, s.clockHealed.Load())) < recoveryBound {
		return maxClockStep
	}
	return 0
}

// clockJump sets a clock that is wrong by days. The node must not use it: alarms would fire early or stay away, and
// keys and saved states would expire.
func (s *simulation) clockJump(m *simMachine) (heal func()) {
	step := between(s.rand, 24*time.Hour, 365*24*time.Hour) * time.Duration(1-2*s.rand.IntN(2))
	restart := s.rand.IntN(3) == 0
	s.faultf("  %s, and a restart: %t", step, restart)
	heal = m.stepClock(step)
	if restart {
		m.crash(false)()
		m.start()
	}
	return s.backUpDuring(m, heal)
}

// operate runs an operator's command, which only other faults may make fail. wait returns when it has ended.
func (s *simulation) operate(what string, command func(context.Context) error) (wait func()) {
	done, single := make(chan struct{}), s.single
	go func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(s.ctx, 30*time.Second)
		defer cancel()
		err := command(ctx)
		s.faultf("  %s: error %v", what, err)
		if err != nil && single && s.ok() {
			s.failf("%s has failed in a healthy cluster: %v", what, err)
		}
	}()
	return func() { <-done }
}

func (s *simulation) drain(m *simMachine) (heal func()) {
	request := spec.DrainRequest{Node: sharding.NodeID(m.name), On: true}
	wait := s.operate("drain", func(ctx context.Context) error { return client.Do(ctx, m.api, spec.Drain, request) })
	return func() {
		wait()
		s.afterHealing = append(s.afterHealing, func(ctx context.Context) error {
			return client.Do(ctx, m.api, spec.Drain, spec.DrainRequest{Node: request.Node})
		})
	}
}

// move moves the first shards of both types to a node.
func (s *simulation) move(m *simMachine) (heal func()) {
	if m.cfg.Types[0].Require != "" && len(m.cfg.Tags) == 0 { // the rule forbids it
		m = s.other(m)
	}
	var waits []func()
	for _, t := range m.cfg.Types {
		if t.ColocateWith != "" { // it follows
			continue
		}
		for _, shard := range s.rand.Perm(s.shards)[:2] {
			request := spec.PlaceRequest{
				Type: sharding.TypeName(t.Name), Shard: sharding.ShardID(shard), Node: sharding.NodeID(m.name),
			}
			waits = append(waits, s.operate(fmt.Sprint("move ", request), func(ctx context.Context) error {
				_, err := client.Call(ctx, m.api, spec.MoveShard, request)
				if err != nil && sleepIn(ctx, time.Second) { // it may have met the shard's first allocation
					_, err = client.Call(ctx, m.api, spec.MoveShard, request)
				}
				return err
			}))
		}
	}
	return func() {
		for _, wait := range waits {
			wait()
		}
	}
}

// maxDoublings limits the shards of a type, each of which costs processor time.
const maxDoublings = 3

func (s *simulation) reshard(m *simMachine) (heal func()) {
	t := sharding.TypeName(m.cfg.Types[s.rand.IntN(len(m.cfg.Types))].Name)
	shards, _ := m.process.Load().NumShards(t)
	if inboxes, _ := m.process.Load().NumShards(sharding.TypeName(simInboxes)); s.colocated && shards == inboxes {
		t = sharding.TypeName(simInboxes) // a follower goes first
	}
	if shards >= uint32(s.shards)<<maxDoublings {
		s.faultf("  skipped: %s has %d shards", t, shards)
		return func() {}
	}
	request := spec.ReshardRequest{Type: t, Shards: 2 * shards, Confirm: true}
	return s.operate(fmt.Sprint("reshard ", request), func(ctx context.Context) error {
		_, err := client.Call(ctx, m.api, spec.Reshard, request)
		// The leader may not have heard yet that a disk has recovered from the last episode.
		if err != nil && strings.Contains(err.Error(), "free disk space") && sleepIn(ctx, 3*diagnosisDelay) {
			_, err = client.Call(ctx, m.api, spec.Reshard, request)
		}
		return err
	})
}

func (s *simulation) takeBackup(m *simMachine) (heal func()) {
	taken, complete := &simBackup{began: time.Now(), versions: s.bank.versions()}, false
	wait := s.operate("backup", func(ctx context.Context) error {
		err := m.api.Backup(ctx, func(r client.BackupStream) (err error) {
			taken.file, err = io.ReadAll(r)
			return err
		})
		complete, taken.ended = err == nil, time.Now()
		return err
	})
	return func() {
		if wait(); complete {
			s.backup = taken
			s.checkDate(taken)
		}
	}
}
