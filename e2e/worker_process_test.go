//go:build linux

package e2e

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/droverhq/drover/worker"
)

// A worker process is the test binary, started again with this variable. It runs the real library, and records when
// Shard.Held was true in a file that it shares with the test as memory, so a kill loses nothing.
//
// Held never becomes true again, so two readings of the machine's clock bound a hold from within: one after the first
// true answer, and one before the last. A pause between a reading and its answer only shortens the interval, so a
// reported overlap is real. The process asks at the start, just before the handler returns, and periodically until the
// answer is false, even after the handler has returned. That includes the moment after a pause. An overlap therefore
// goes unseen only if it ends before the next question of a running process.
const workerEnv = "DROVER_E2E_WORKER"

// wrapperEnv has the path of drover if the process is to be drover worker run. Each of its programs is the test binary
// again, and holds its shard for as long as it lives.
const wrapperEnv = "DROVER_E2E_WRAPPER"

// workerType is the type of all worker processes.
const workerType = "poller"

// exitReplaced is the exit code of a process whose name another has taken.
const exitReplaced = 3

// workerOrder is what the variable holds.
type workerOrder struct {
	Addresses     []string
	Token, CAFile string
	Names         []string // a worker for each
	Records       string
	Every         time.Duration // between two questions
	Keep          bool
	Zone          string
	Load          time.Duration // how long a shard takes to prepare; 0 if the worker prepares none
	Serve         string        // the address on which the process answers the router
	Limit         int           // the process exits if the data of its names add up to more; 0 for no limit
}

// holdRecords is the shared file, which is sparse.
type holdRecords struct {
	joined atomic.Int64 // workers that have had a lease
	count  atomic.Int64 // of holds that are complete
	holds  [1 << 20]struct {
		shard, epoch, worker, from int64
		until                      atomic.Int64
	}
	// Only the Go process writes these.
	data    [1 << 20]int64 // of each hold of a named shard, whose name is "item-" and the recorded number
	waiting atomic.Int64   // handlers that load, or wait for their grant
}

func mapRecords(path string) (r *holdRecords, unmap func(), err error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	const size = unsafe.Sizeof(holdRecords{})
	if err := f.Truncate(int64(size)); err != nil {
		return nil, nil, err
	}
	b, err := unix.Mmap(int(f.Fd()), 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, nil, err
	}
	return (*holdRecords)(unsafe.Pointer(&b[0])), func() { unix.Munmap(b) }, nil
}

// machineTime reads a clock that all processes share.
func machineTime() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		panic(err)
	}
	return time.Duration(t.Nano())
}

// shardCost is the load that workers report. One shard in twenty is six times as heavy as the others.
func shardCost(shard int) float64 {
	if crc32.ChecksumIEEE(fmt.Append(nil, shard))%20 == 0 {
		return 600
	}
	return 100
}

// recorder writes the records of a process.
type recorder struct {
	*holdRecords
	mu       sync.Mutex
	open     []openHold
	occupied atomic.Int64 // see occupy
}

type openHold struct {
	shard *worker.Shard
	until *atomic.Int64
}

// confirm reports whether the shard is still held, and if so extends the hold to a time before the call.
func (h openHold) confirm(before time.Duration) bool {
	if !h.shard.Held() {
		return false
	}
	h.until.Store(max(h.until.Load(), int64(before)))
	return true
}

// prepare loads a shard, and reports whether it has been granted.
func (r *recorder) prepare(ctx context.Context, s *worker.Shard, load time.Duration) bool {
	r.waiting.Add(1)
	defer r.waiting.Add(-1)
	select {
	case <-time.After(load):
	case <-ctx.Done():
	}
	return s.Take(ctx) == nil
}

func (r *recorder) handle(ctx context.Context, index int, s *worker.Shard) {
	before := machineTime()
	if !s.Held() {
		<-ctx.Done()
		return
	}
	after := machineTime()
	r.mu.Lock()
	h := &r.holds[r.count.Load()]
	h.shard, h.epoch, h.worker, h.from = int64(s.ID()), int64(s.Epoch()), int64(index), int64(after)
	if number, named := strings.CutPrefix(s.Name(), "item-"); named {
		fmt.Sscan(number+" "+string(s.Data()), &h.shard, &r.data[r.count.Load()])
	}
	h.until.Store(int64(before))
	r.count.Add(1)
	open := openHold{s, &h.until}
	r.open = append(r.open, open)
	r.mu.Unlock()

	s.Ready()
	s.SetLoad("cost", shardCost(int(s.ID())))
	<-ctx.Done()
	<-time.After(time.Duration(s.ID()%4) * 30 * time.Millisecond) // a successor that does not wait for this is seen
	r.mu.Lock()
	defer r.mu.Unlock()
	open.confirm(machineTime())
}

func (r *recorder) poll(every time.Duration, joining []*worker.Worker) {
	all := len(joining)
	for range time.Tick(every) {
		r.mu.Lock()
		now := machineTime()
		r.open = slices.DeleteFunc(r.open, func(h openHold) bool { return !h.confirm(now) })
		r.mu.Unlock()
		joining = slices.DeleteFunc(joining, func(w *worker.Worker) bool { _, known := w.ShardOf(""); return known })
		r.joined.Store(int64(all - len(joining)))
	}
}

// runWorkers is the process.
func runWorkers() int {
	var o workerOrder
	err := json.Unmarshal([]byte(os.Getenv(workerEnv)), &o)
	switch {
	case err != nil:
	case os.Getenv("DROVER_SHARD") != "":
		err = o.runProgram()
	case os.Getenv(wrapperEnv) != "":
		err = o.wrap(os.Getenv(wrapperEnv))
	default:
		err = o.run()
	}
	if err == nil {
		return 0
	}
	fmt.Fprintln(os.Stderr, err)
	if errors.Is(err, worker.ErrReplaced) {
		return exitReplaced
	}
	return 1
}

func (o workerOrder) wrap(drover string) error {
	return syscall.Exec(drover, []string{
		drover, "worker", "run", workerType, "--address", strings.Join(o.Addresses, ","), "--token", o.Token,
		"--ca-file", o.CAFile, "--name", o.Names[0], "--", os.Args[0],
	}, os.Environ())
}

// runProgram records a hold until a while after SIGTERM.
func (o workerOrder) runProgram() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	shared, _, err := mapRecords(o.Records)
	if err != nil {
		return err
	}
	lock, err := os.Open(o.Records)
	if err != nil {
		return err
	}
	for syscall.Flock(int(lock.Fd()), syscall.LOCK_EX) != nil { // interrupted
	}
	h := &shared.holds[shared.count.Load()]
	_, err = fmt.Sscan(os.Getenv("DROVER_SHARD")+" "+os.Getenv("DROVER_EPOCH"), &h.shard, &h.epoch)
	h.from = int64(machineTime())
	h.until.Store(h.from)
	shared.count.Add(1)
	shared.joined.Store(1)
	lock.Close()
	for after := h.shard % 4 * 3; err == nil && after >= 0; <-time.After(10 * time.Millisecond) {
		h.until.Store(int64(machineTime()))
		if ctx.Err() != nil {
			after--
		}
	}
	return err
}

func (o workerOrder) run() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	shared, _, err := mapRecords(o.Records)
	if err != nil {
		return err
	}
	r, ended := &recorder{holdRecords: shared}, make(chan error)
	var workers []*worker.Worker
	for i, name := range o.Names {
		w, err := worker.New(worker.Config{
			Addresses: o.Addresses, Token: o.Token, CAFile: o.CAFile, Type: workerType, Name: name, Keep: o.Keep,
			Zone: o.Zone, Prepare: o.Load > 0, Address: o.Serve,
			Handle: func(ctx context.Context, s *worker.Shard) error {
				if o.Limit > 0 {
					release := r.occupy(s, o.Limit)
					defer release()
				}
				if o.Load == 0 || r.prepare(ctx, s, o.Load) {
					r.handle(ctx, i, s)
				}
				return nil
			},
		})
		if err != nil {
			return err
		}
		workers = append(workers, w)
		go func() { ended <- w.Run(ctx) }()
	}
	if o.Serve != "" {
		go http.ListenAndServe(o.Serve, http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
			_, release, err := workers[0].Acquire(r.Header.Get("Drover-Key"))
			if err != nil {
				rw.WriteHeader(http.StatusMisdirectedRequest)
				return
			}
			release()
		}))
		defer func() { <-time.After(time.Second) }() // as the manual says
	}
	go r.poll(cmp.Or(o.Every, 10*time.Millisecond), slices.Clone(workers))
	for range o.Names {
		if err := <-ended; err != nil {
			return err
		}
	}
	return nil
}
