package node

// The cluster simulation runs three to seven real nodes in virtual time, and checks docs/guarantees.md.
//
//   - sim_cluster_test.go starts, pauses and crashes the nodes; sim_disk_test.go is their storage.
//   - sim_bank_test.go has the entities, which record what must never happen in their own state.
//   - sim_clients_test.go is the load, and checks what clients see.
//   - sim_faults_test.go chooses the faults, and sim_checks_test.go checks progress and the final state.
//   - sim_burst_test.go overloads the service.
//   - sim_model_test.go is the reference model of an entity. sim_wallet_test.go is the service that it describes, and
//     sim_repairs_test.go has the puts, imports, reverts, upgrades, purges and deployments.
//   - sim_projections_test.go compares the wallets with their indexes, and with the receiver of their feed.
//   - sim_proxy_test.go has a proxy type, with its servers and clients.
//   - sim_versions_test.go checks that versions and stamps grow, also through deletions and restores.
//   - sim_location_test.go is the reference model of a backup location.
//   - sim_disaster_test.go ends a run with restores and with old snapshots of the disks.
//
// A seed chooses the cluster and its faults, but not the order of goroutines, so a failure may not repeat. The run
// therefore keeps one timeline of faults, requests and all nodes' logs, and saves it with the state of the cluster.

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/internal/testkit/memnet"
)

var (
	simFirst = flag.Uint64("cluster.seed", 1, "the first seed of TestSimulation")
	simSeeds = flag.Uint64("cluster.seeds", 2, "how many seeds TestSimulation runs")
	simTime  = flag.Duration("cluster.time", 5*time.Minute, "the virtual time in which a seed injects faults")
	simOnly  = flag.String("cluster.faults", "", "the faults to choose from, separated by commas; default: all")
)

func TestSimulation(t *testing.T) {
	if testing.Short() {
		t.Skip("computes for half a minute; TestSimulationWithRules is a shorter run")
	}
	if *simSeeds == 0 || *simTime <= 0 {
		t.Fatalf("-cluster.seeds=%d and -cluster.time=%s must both be positive", *simSeeds, *simTime)
	}
	kinds, err := selectFaults(*simOnly)
	if err != nil {
		t.Fatalf("-cluster.faults: %v", err)
	}
	var total time.Duration
	for i := range *simSeeds {
		seed := *simFirst + i
		bubble.Run(t, fmt.Sprint("seed=", seed), func(t *testing.T) {
			s := newSimulation(t, seed)
			s.kinds, s.colocated = kinds, seed%2 == 0
			s.model = &simModel{s: s, incomplete: seed%5 == 0, outcomes: map[string]int{}}
			s.location = newSimLocation(s)
			s.run()
			total += time.Since(s.began)
		})
	}
	t.Logf("%s of cluster time", total.Round(time.Second))
}

// simulation is the run of one seed.
type simulation struct {
	t     *testing.T
	seed  uint64
	kinds []simFault // to choose from
	rand  *rand.Rand // for the test's goroutine, which injects the faults
	began time.Time
	ctx   context.Context // ends with the first failure
	abort context.CancelFunc

	net        *memnet.Network
	links      []*linkFault
	dir        string // holds the files of all machines
	machines   []*simMachine
	serviceURL string
	asService  bool // accounts are a service, and not compiled in
	colocated  bool // inboxes follow accounts
	shards     int  // of each type at the start
	bank       *simBank
	model      *simModel    // nil: the cluster has no wallets
	location   *simLocation // nil: the cluster has no scheduled backups
	episodes   int
	single     bool        // the episode has only one fault
	backup     *simBackup  // the newest one
	spare      *simMachine // nil: the backup is restored into a cluster that is founded after the disaster
	// afterHealing has the commands that undo an operator's, and the checks of bursts. Each is repeated until it
	// succeeds.
	afterHealing []func(context.Context) error
	// configure changes the file of each machine before the cluster starts. It may be nil.
	configure func(machine int, c *Config)

	clockHealed     atomic.Int64 // when a wall clock was last set right, in ns since 1970
	supervised      bool         // a node may exit, and is then started again
	longLeaseOnly   bool         // fast failover is off
	slowestFailover time.Duration

	mu       sync.Mutex
	timeline bytes.Buffer
	faults   []string // the lines of the timeline that the test's output repeats
	// reported is nil until the first failure, and is closed once that is saved.
	reported chan struct{}
}

func newSimulation(t *testing.T, seed uint64) *simulation {
	s := &simulation{t: t, seed: seed, rand: rand.New(rand.NewPCG(seed, 1)), began: time.Now(), net: memnet.New(seed)}
	s.ctx, s.abort = context.WithCancel(context.Background())
	var err error
	s.dir, err = os.MkdirTemp(sys.VolatileDir(), "drover-simulation-") // real syncs would take real time
	require.NoError(t, err)
	t.Cleanup(s.removeFiles) // it runs after any cleanup that stops the cluster
	s.kinds = simFaults
	s.asService, s.shards = s.rand.IntN(3) == 0, 2+s.rand.IntN(4)
	s.bank = newSimBank(s)
	return s
}

func (s *simulation) run() {
	defer s.abort()
	defer s.bank.serve()()
	defer s.stopCluster()
	rooms := newSimRooms(s)
	s.configure = rooms.configureSessions
	s.startCluster([]int{3, 3, 3, 4, 5, 5, 6, 7}[s.rand.IntN(8)])
	watching, stopWatching := context.WithCancel(s.ctx)
	defer stopWatching()
	go s.watchRaft(watching, s.machines)
	stopClients := s.bank.startClients()
	defer s.bank.writers.Wait()
	defer stopClients()
	defer s.abort()
	s.awaitHealthy()
	stopModel, stopLocation := s.model.start(), s.location.watch()
	stopRooms := rooms.start(time.Second)
	defer stopRooms()
	defer stopModel()
	defer stopLocation()
	defer s.abort()
	snapshotAt := time.Duration(s.rand.Int64N(int64(*simTime)))
	var snapshots []simSnapshot
	for s.ok() && (s.episodes == 0 || time.Since(s.began) < *simTime) {
		if snapshots == nil && time.Since(s.began) >= snapshotAt {
			snapshots = s.snapshotDisks()
		}
		s.episode()
		s.awaitReunion()
		rooms.awaitServed(s.episodes % len(s.machines))
		s.model.awaitProjections(s.machines[0].api, false)
	}
	stopRooms()
	stopModel()
	s.bank.writers.Wait()
	s.checkFinalState()
	stopClients()
	s.bank.checkLinearizable()
	if s.ok() && s.seed%2 == 1 {
		s.spare = s.startSpare()
	}
	last := s.location.awaitBackup()
	stopLocation()
	stopWatching()
	s.disaster(last, snapshots)
	s.t.Logf("%d nodes, %d episodes, %d transfers, slowest failover %s",
		len(s.machines), s.episodes, s.bank.transfers.Load(), s.slowestFailover)
	s.t.Log("steps on wallets:", s.model.outcomes)
}

func (s *simulation) ok() bool { return s.ctx.Err() == nil }

// sleep returns early after a failure.
func (s *simulation) sleep(d time.Duration) {
	sleepIn(s.ctx, d)
	s.awaitReport()
}

// awaitReport keeps the faults in place until a failure is saved, so that the report does not show a healed cluster.
func (s *simulation) awaitReport() {
	s.mu.Lock()
	reported := s.reported
	s.mu.Unlock()
	if reported != nil {
		select {
		case <-reported:
		case <-time.After(2 * describeTimeout): // a fault blocks the report
		}
	}
}

func sleepIn(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// between returns a duration of which each order of magnitude is equally likely.
func between(r *rand.Rand, least, most time.Duration) time.Duration {
	return time.Duration(float64(least) * math.Pow(float64(most)/float64(least), r.Float64()))
}

// Write appends a line to the timeline, after its virtual time.
func (s *simulation) Write(line []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprintf(&s.timeline, "%9.4f %s", time.Since(s.began).Seconds(), line)
	return len(line), nil
}

func (s *simulation) logf(format string, args ...any) { fmt.Fprintf(s, format+"\n", args...) }

// faultf logs a step of the fault injection.
func (s *simulation) faultf(format string, args ...any) {
	s.logf("FAULT "+format, args...)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults = append(s.faults, fmt.Sprintf("%9.4f ", time.Since(s.began).Seconds())+fmt.Sprintf(format, args...))
}

// failf ends the run, and saves what is needed to understand it. Only the first failure counts.
func (s *simulation) failf(format string, args ...any) {
	s.logf("FAILURE "+format, args...)
	s.mu.Lock()
	if s.reported != nil {
		s.mu.Unlock()
		return
	}
	s.reported = make(chan struct{})
	defer close(s.reported)
	faults := strings.Join(s.faults[max(0, len(s.faults)-12):], "\n")
	s.save("timeline.txt", s.timeline.Bytes())
	s.mu.Unlock()
	at := time.Since(s.began).Seconds()
	var stacks bytes.Buffer
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1) // a buffer takes everything
	s.abort()
	s.save("goroutines.txt", stacks.Bytes())
	summary := fmt.Sprintf("at %.4f s: %s\nlast faults:\n%s\ndetails: %s\nsame faults: %s",
		at, fmt.Sprintf(format, args...), faults, s.reportDir(), s.command())
	s.save("failure.txt", []byte(summary+"\n"))
	s.t.Error(summary)
	s.save("cluster.txt", []byte(s.describe()))
}

// command returns the command that runs this seed again.
func (s *simulation) command() string {
	command := fmt.Sprintf("go test ./node -run TestSimulation -cluster.seed=%d -cluster.seeds=1 -cluster.time=%s",
		s.seed, *simTime)
	if *simOnly != "" {
		command += " -cluster.faults=" + *simOnly
	}
	return command
}

func (s *simulation) reportDir() string {
	return filepath.Join(os.TempDir(), fmt.Sprintf("drover-simulation-%d-%d", s.seed, os.Getpid()))
}

func (s *simulation) save(name string, content []byte) {
	err := os.MkdirAll(s.reportDir(), 0o700)
	if err == nil {
		err = os.WriteFile(filepath.Join(s.reportDir(), name), content, 0o600)
	}
	if err != nil {
		s.t.Log(err)
	}
}

// await polls until check returns nil, and fails the run if that takes longer than the bound.
func (s *simulation) await(what string, bound time.Duration, check func(context.Context) error) {
	defer s.awaitReport()
	ctx, cancel := context.WithTimeout(s.ctx, bound)
	defer cancel()
	for s.ok() {
		err := check(ctx)
		if err == nil {
			return
		}
		if !sleepIn(ctx, 500*time.Millisecond) && s.ok() {
			s.failf("no progress within %s: %s: %v", bound, what, err)
		}
	}
}
