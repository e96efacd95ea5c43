// Package probe performs the I/O of a node's health.Monitor: it sends and answers probes, times the disk, keeps the
// cluster's time, and reports to the leader. Before the node's first lease, it only watches its own clock.
//
// Goroutines: Run ticks the Monitor, and starts one more that writes to the disk. Handle runs on the transport's.
package probe

import (
	"context"
	"math"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/health"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Dependency is the service or the database of a type.
type Dependency struct {
	Type  sharding.TypeName
	Fault protocol.Fault
	// Health returns when it last answered, and why it fails now.
	Health func() (answered time.Time, err error)
}

// Session is the node's connection to the leader.
type Session interface {
	Following() (leader sharding.Member, version uint8)
	FastFailover() (leaseTTL time.Duration)
	ToLeader(m protocol.Message)
}

// Config configures a Prober. None of its functions may block.
type Config struct {
	Self          sharding.Member
	Peers         *peers.Peers
	Session       Session
	Now           func() sharding.Instant
	Clock         *Clock
	Send          func(to sharding.Member, class transport.Class, frame ...[]byte) error
	Dir           string        // on the disk to time; empty: nothing depends on this node's disk
	BeforeSync    func()        // if set, delays the timed write in tests; it may block
	DiskFault     func() string // nil without an embedded store
	LogFault      func() error  // nil without a Raft server
	SuspectLeader func()        // likewise
	Dependencies  []Dependency
	// Unreachable gets the silent peers while this node has a partition condition, and otherwise none.
	Unreachable func([]sharding.Member)
}

// Prober owns a Monitor.
type Prober struct {
	cfg  Config
	wake chan struct{}

	mu      sync.Mutex
	monitor *health.Monitor
}

// New returns a Prober that answers probes, but sends none before Run.
func New(cfg Config) *Prober {
	return &Prober{cfg: cfg, wake: make(chan struct{}, 1), monitor: health.NewMonitor(cfg.Self, health.Mutations{})}
}

// Handle takes a frame of the class transport.Probes.
func (p *Prober) Handle(from sharding.Member, frame []byte) error {
	probe, err := health.DecodeProbe(frame)
	if err != nil {
		return err
	}
	p.mu.Lock()
	echo, ok := p.monitor.Receive(p.cfg.Now(), from, probe)
	echo.Vote = p.monitor.Vote(p.cfg.Now(), p.cfg.Clock.wall().UnixNano())
	p.mu.Unlock()
	if ok {
		p.send(from, echo)
	}
	return nil
}

func (p *Prober) send(to sharding.Member, probe health.Probe) {
	if err := p.cfg.Send(to, transport.Probes, probe.Append(nil)); err != nil {
		p.Broken(to, err)
	}
}

// Broken takes the failure of a connection for probes. A refusal is reported at once; all else shows as silence.
func (p *Prober) Broken(to sharding.Member, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if transport.IsRefusal(err) && p.monitor.Refused(to) {
		p.wakeUp()
	}
}

func (p *Prober) wakeUp() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// Run probes until ctx ends.
func (p *Prober) Run(ctx context.Context) {
	if p.cfg.Dir != "" {
		defer p.timeDisk(ctx)()
	}
	for {
		select {
		case <-time.After(sys.UntilNext(p.tick())): // wakes the process together with its other timers
		case <-p.wake:
		case <-ctx.Done():
			return
		}
	}
}

// active returns the leader, and whether this node has had its first lease.
func (p *Prober) active() (sharding.Member, bool) {
	leader, version := p.cfg.Session.Following()
	return leader, version != 0
}

func (p *Prober) tick() (next time.Duration) {
	clock := p.judgeClock()
	leader, active := p.active()
	if !active {
		return health.Interval
	}
	in := health.Input{Leader: leader, LeaseTTL: p.cfg.Session.FastFailover(), ClockFault: clock.Fault()}
	began := time.Now()
	runtime.Gosched() // a timer's goroutine runs first, so a punctual tick does not show that others wait
	in.SchedulingDelay = time.Since(began)
	if p.cfg.DiskFault != nil {
		in.DiskFault = oneLine(p.cfg.DiskFault())
	}
	if p.cfg.LogFault != nil {
		if err := p.cfg.LogFault(); err != nil {
			in.LogFault = oneLine(err.Error())
		}
	}
	for _, d := range p.cfg.Dependencies {
		in.Dependencies = append(in.Dependencies, d.report())
	}
	members, broken := p.members(), p.cfg.Peers.Broken()
	if p.cfg.SuspectLeader != nil {
		broken = append(broken, leader) // a Raft server probes the leader in a cluster of any size
	}

	p.mu.Lock()
	p.monitor.SetPeers(members, broken)
	out := p.monitor.Tick(p.cfg.Now(), in)
	silent := p.monitor.Silent()
	p.mu.Unlock()

	if len(silent) > 0 && !p.cfg.Peers.Conditions(p.cfg.Self).Has(protocol.FaultPartition) {
		silent = nil
	}
	p.cfg.Unreachable(silent)
	if out.LeaderDown && p.cfg.SuspectLeader != nil {
		p.cfg.SuspectLeader()
	}
	for _, s := range out.Probes {
		p.send(s.To, s.Probe)
	}
	if out.Report != nil {
		p.cfg.Session.ToLeader(out.Report)
	}
	return out.Next
}

// members includes those that only gossip knows: a node that cannot reach the leader is not registered.
func (p *Prober) members() []sharding.Member {
	members := []sharding.Member{p.cfg.Self}
	for _, r := range p.cfg.Peers.Registered() {
		members = append(members, r.Member)
	}
	for _, m := range p.cfg.Peers.Others() {
		members = append(members, m.Identity())
	}
	slices.SortFunc(members, func(a, b sharding.Member) int {
		if c := strings.Compare(string(a.Node), string(b.Node)); c != 0 {
			return c
		}
		return slices.Compare(a.Incarnation[:], b.Incarnation[:])
	})
	return slices.Compact(members)
}

func (d Dependency) report() protocol.DependencyReport {
	r := protocol.DependencyReport{Type: d.Type, Fault: d.Fault}
	switch answered, err := d.Health(); {
	case err != nil:
		r.Error = oneLine(err.Error())
	case answered.IsZero() && d.Fault == protocol.FaultService: // a node does not start without its database
		r.Starting = true
	default:
		r.IdleMillis = uint32(min(time.Since(answered).Milliseconds(), math.MaxUint32))
	}
	return r
}

// oneLine makes a text fit for the log and for terminals. It may quote a service's answer.
func oneLine(text string) string {
	const most = 200
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(text[:min(len(text), most)], ""))
}

// Silent returns the members that do not answer this node's probes.
func (p *Prober) Silent() []sharding.Member {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.monitor.Silent()
}
