// Package holder is the state machine of a worker. It decides which call to send and when, which reply to use, which
// shards to start and stop, and whether a shard is held at an instant. Package worker runs it with a clock and a
// network, and the simulation runs it without. docs/workers/protocol.md describes the protocol and its rules.
//
// The caller passes each [Event] to [Holder.Step], and carries out the commands that it returns, in order. The first
// event, whichever it is, causes the first call, unless it is [LeaveRequested]. The caller passes a [Tick] whenever the
// instant of [Holder.Next] has come. Instants never decrease, and count the time during which the machine was
// suspended. A late tick delays calls and stops, but never extends a hold.
package holder

import (
	"errors"
	"math"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

// Never is later than every instant.
const Never = sharding.Instant(math.MaxInt64)

const (
	defaultLeaveTimeout = 20 * time.Second
	// prepareLeaveTimeout outlasts the default of worker.prepare_timeout, for which successors may prepare.
	prepareLeaveTimeout = 6 * time.Minute
	// exitTimeout is how long a worker that has stopped following the leader waits for its shards to end, and for the
	// reply to its last call.
	exitTimeout = 5 * time.Second
)

// The errors of an [Exit], besides that of a rejected call.
var (
	ErrReplaced     = errors.New("another process has taken this worker's name: give each process its own name")
	ErrOtherCluster = errors.New("all nodes belong to another cluster than the one that this worker joined: " +
		"check their addresses, and start the worker again")
	ErrStillRunning = errors.New("some shards have not stopped in time: make their code return when it is told to stop")
)

// Config describes a worker.
type Config struct {
	Identity     workerapi.Call // the fields that are the same in every call: name, ID, address, zone, capacity, tags
	Nodes        int            // the number of nodes to call; 0 stands for 1
	Home         int            // the index of the node to prefer, which should be random
	Keep         bool           // hold shards beyond the lease while no node answers
	Linger       time.Duration  // hold a shard for this long after acknowledging its stop
	LeaveTimeout time.Duration  // how long a leaving worker waits for handoffs; 0 stands for the default
	Mutations    Mutations
	Prepare      bool // load shards before they are granted
}

// Mutations each break one safety rule, so that tests can show that they notice.
type Mutations struct {
	LeaseFromReply    bool // rule 1: count the lease from the reply
	LateReply         bool // rule 6: use the reply to an abandoned call
	ListsWithoutLease bool // rule 6: use the lists of a reply without a lease
	HeldAfterAck      bool // rule 6: hold a shard that has ended, for the rest of the lease
}

// Event is something that has happened to a worker.
type Event interface{ event() }

type (
	// Tick says that time has passed.
	Tick struct{}
	// Replied is the answer 200 to a [Send]. Cluster is its header Drover-Cluster.
	Replied struct {
		Seq     uint64
		Cluster string
		Reply   workerapi.Reply
	}
	// CallFailed is any other outcome of a [Send]. It need not be reported, because every call times out.
	CallFailed struct {
		Seq     uint64
		Status  int // of HTTP, or 0 without an answer
		Cluster string
		Err     error
	}
	// WaitEnded is the outcome of a [Wait]. It need not be reported either.
	WaitEnded struct {
		Seq    uint64
		Failed bool
	}
	// Prepared says that the shard of a [Prepare] has loaded, and waits for its grant. After [Promote] it is ignored.
	Prepared struct{ Grant workerapi.Grant }
	// Started says that the shard of a [Start] or a [Promote] is running. With Config.Prepare, a restart needs it too.
	Started struct{ Grant workerapi.Grant }
	// Ended says that nothing works on the shard of a [Start] any more. After a [Stop] it is the acknowledgement.
	// Otherwise the shard has failed, or is started again after a backoff if Err is nil. A preparation ends likewise,
	// but is never started again. After [Promote], Grant is the new one.
	Ended struct {
		Grant workerapi.Grant
		Err   error
	}
	// HealthChecked gives the reason why the worker cannot work, or an empty one.
	HealthChecked struct{ Unhealthy string }
	// LeaveRequested asks the worker to hand off its shards and exit.
	LeaveRequested struct{}
)

func (Tick) event()           {}
func (Replied) event()        {}
func (CallFailed) event()     {}
func (WaitEnded) event()      {}
func (Prepared) event()       {}
func (Started) event()        {}
func (Ended) event()          {}
func (HealthChecked) event()  {}
func (LeaveRequested) event() {}

// Command is something that the caller of [Holder.Step] must do.
type Command interface{ command() }

type (
	// Send posts a call, to which the caller may add the load. It abandons any earlier Send.
	Send struct {
		Seq       uint64
		Node      int
		Cluster   string // empty until a node has replied
		Call      workerapi.Call
		Running   []workerapi.Grant // those of the call, even if it has their digest instead
		KeepsWait bool              // otherwise it abandons any Wait too
	}
	// Wait asks a node to answer once the worker's shards or state have changed after a revision. It abandons any
	// earlier Wait.
	Wait struct {
		Seq     uint64
		Node    int
		Cluster string
		After   uint64
		Timeout time.Duration
	}
	// Start starts a shard of a type that has Shards shards. No shard is started again before it has [Ended].
	Start struct {
		Grant  workerapi.Grant
		Shards uint32
		Name   string // empty unless the type is named
		Data   string // JSON; likewise
	}
	// Prepare starts to load a shard that is not held. Its Grant has the epoch of the present owner.
	Prepare Start
	// Promote gives a grant to the preparation of its shard, loaded or not, which then counts as a [Start] of that.
	Promote struct{ Grant workerapi.Grant }
	// Stop tells a shard to stop. It comes at most once for each Start or Prepare.
	Stop struct {
		Grant workerapi.Grant
		Lost  bool // it was held, and had no handoff
	}
	// Exit is the last command. Nothing is held after it. Err is nil if the worker has left as requested.
	Exit struct{ Err error }
)

func (Send) command()    {}
func (Wait) command()    {}
func (Start) command()   {}
func (Prepare) command() {}
func (Promote) command() {}
func (Stop) command()    {}
func (Exit) command()    {}

// Holder is the state of one worker process. Its queries may run concurrently with each other, but not with Step.
type Holder struct {
	config Config
	now    sharding.Instant // of the current step
	out    []Command        // of the current step
	calls  calls

	// From the last reply.
	state  workerapi.State
	detail string
	denied bool // it had no lease

	// From the last reply with a lease.
	seen   uint64
	count  uint32 // of the type's shards
	lease  time.Duration
	expiry sharding.Instant
	named  bool
	listed map[workerapi.Grant]list
	owned  int  // the grants in run and stop
	leased bool // shards may run: the lease had not expired at the last step, or Keep extends it

	// descriptions has those of the grants that are listed, or had not ended at the last reply.
	descriptions map[workerapi.Grant]description

	shards    map[uint32]*shard // those that are wanted or have not ended
	active    int               // the shards that are not idle
	scanAt    sharding.Instant  // when a backoff or a linger ends
	failed    map[workerapi.Grant]struct{}
	failure   string // of the shard that failed last
	unhealthy string
	ended     map[workerapi.Grant]sharding.Instant // only for Mutations.HeldAfterAck: until when each is held

	// A worker ends in up to three stages. While it leaves, it follows the leader. When it quits, it stops what is left
	// and says that it is gone. Then it exits.
	quitAt   sharding.Instant // Never unless it leaves
	exitAt   sharding.Instant // Never unless it quits
	farewell int              // the attempts that are left to say that it is gone
	err      error            // why it quits
	exited   bool
}

// New returns a worker that has not called yet.
func New(config Config) *Holder {
	config.Nodes = max(config.Nodes, 1)
	config.Home %= config.Nodes
	if config.LeaveTimeout == 0 {
		config.LeaveTimeout = defaultLeaveTimeout
		if config.Prepare {
			config.LeaveTimeout = prepareLeaveTimeout
		}
	}
	config.Identity.Names, config.Identity.Prepares = true, config.Prepare
	return &Holder{
		config: config, scanAt: Never, quitAt: Never, exitAt: Never, farewell: max(config.Nodes, 3),
		calls:  calls{node: config.Home, promptAt: Never, foreign: map[int]bool{}},
		shards: map[uint32]*shard{}, failed: map[workerapi.Grant]struct{}{},
		ended: map[workerapi.Grant]sharding.Instant{}, descriptions: map[workerapi.Grant]description{},
	}
}

// Step applies an event that happens at an instant.
func (h *Holder) Step(now sharding.Instant, event Event) []Command {
	if h.exited {
		return nil
	}
	h.now, h.out = now, nil
	h.checkLease() // first, so that a hold that has expired is never revived
	switch e := event.(type) {
	case Replied:
		h.onReply(e)
	case CallFailed:
		h.onFailure(e)
	case WaitEnded:
		h.onWaitEnded(e)
	case Prepared:
		h.onPrepared(e.Grant)
	case Started:
		h.onStarted(e.Grant)
	case Ended:
		h.onEnded(e.Grant, e.Err)
	case HealthChecked:
		h.onHealth(clip(e.Unhealthy))
	case LeaveRequested:
		h.onLeave()
	}
	if now >= h.scanAt {
		h.reconcileAll()
	}
	h.checkTimeout()
	h.checkExit()
	if !h.exited {
		h.communicate()
	}
	return h.out
}

// Next returns the instant of the next [Tick]. It is later than that of the last step.
func (h *Holder) Next() sharding.Instant {
	if h.exited {
		return Never
	}
	next := min(h.scanAt, h.exitAt, h.nextCall())
	if !h.quitting() {
		next = min(next, h.quitAt)
	}
	if h.leased && h.expiry > h.now {
		next = min(next, h.expiry)
	}
	return next
}

// Shards returns the number of the type's shards, or 0 before the first lease.
func (h *Holder) Shards() uint32 { return h.count }

// Named reports whether the type's shards have names. It is false before the first lease.
func (h *Holder) Named() bool { return h.named }

// Status returns the state and the detail of the last reply that was used.
func (h *Holder) Status() (workerapi.State, string) { return h.state, h.detail }

func (h *Holder) leaving() bool  { return h.quitAt != Never }
func (h *Holder) quitting() bool { return h.exitAt != Never }

// covered reports whether the listed shards may be held at an instant.
func (h *Holder) covered(now sharding.Instant) bool {
	return now < h.expiry || h.config.Keep && !h.denied && !h.leaving()
}

// checkLease stops all shards if the lease has expired. They start again if a later reply still lists them.
func (h *Holder) checkLease() {
	if h.leased && !h.covered(h.now) {
		h.leased = false
		h.reconcileAll()
	}
}

func (h *Holder) onHealth(unhealthy string) {
	if (unhealthy == "") != (h.unhealthy == "") { // a reason that is only reworded waits for the renewal
		h.callSoon()
	}
	h.unhealthy = unhealthy
}

func (h *Holder) onLeave() {
	if !h.leaving() {
		h.quitAt = h.now.Add(h.config.LeaveTimeout)
		h.callSoon()
		h.checkLease()
		h.reconcileAll() // preparations end
	}
}

// quit stops following the leader.
func (h *Holder) quit(err error) {
	if !h.quitting() {
		h.err, h.exitAt = err, h.now.Add(exitTimeout+h.config.Linger)
		h.reconcileAll()
		h.callSoon()
	}
}

func (h *Holder) checkExit() {
	switch {
	case h.state == workerapi.Replaced && (h.denied || h.owned == 0):
		h.quit(ErrReplaced)
	case h.leaving() && (!h.leased || h.owned == 0 || h.now >= h.quitAt):
		h.quit(nil)
	}
	if h.calls.seq == 0 && h.quitting() {
		h.farewell = 0 // nobody knows of this worker
	}
	if h.now < h.exitAt && (h.farewell > 0 || h.active > 0) {
		return
	}
	for _, s := range h.shards { // unordered: any one will do
		if s.phase != idle && !s.preparation { // a preparation that is still loading has held nothing
			h.err = errors.Join(h.err, ErrStillRunning)
			break
		}
	}
	h.exited = true
	h.out = append(h.out, Exit{h.err})
}

// clip makes a reason fit into a call.
func clip(reason string) string {
	reason = strings.ToValidUTF8(reason, "?")
	return strings.ToValidUTF8(reason[:min(len(reason), workerapi.MaxReason)], "")
}
