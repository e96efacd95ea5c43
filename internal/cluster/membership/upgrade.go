package membership

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	callUpgrade  = "upgrade/1"  // nothing → UpgradeStatus; to the leader
	callActivate = "activate/1" // nothing → UpgradeStatus; to the leader, which first activates the next version
)

const (
	versionCheckInterval = time.Second
	activationPoll       = 20 * time.Millisecond
	pingTimeout          = 3 * time.Second // after which a member counts as unresponsive
)

// activatePolicy does not retry: a second activation could activate a further version.
var activatePolicy = rpc.Policy{Check: "drover cluster upgrade"}

// UpgradeStatus is what the leader knows about the cluster version (see internal/protocol).
type UpgradeStatus struct {
	Active    uint8     `cbor:"0,keyasint"`
	Activated int64     `cbor:"1,keyasint"` // ms since 1970; 0: the cluster began with it
	Next      uint8     `cbor:"2,keyasint"` // 0: none
	Behind    []Blocker `cbor:"3,keyasint"`
	// ms since 1970, when Next is activated without a request; 0: it is not
	Due int64 `cbor:"4,keyasint"`
}

// Blocker is a node that delays the next version.
type Blocker struct {
	Node sharding.NodeID `cbor:"0,keyasint"`
	Why  string          `cbor:"1,keyasint"`
}

// Upgrader activates the next cluster version once every node supports it.
//
// One function decides who blocks the next version: State.Behind, applied to the leader's log and its current view of
// the nodes. The CLI, the metrics, the log and the activation all use its result.
//
// Every server in the Raft configuration receives the log, so each must be able to read it. A non-voter whose node has
// shut down gracefully, or is unknown to gossip, does not block: the leader removes it from the configuration first.
// If its node returns, it registers again, or is rejected if its release is too old by then.
type Upgrader struct {
	activateAfter time.Duration
	raft          *control.Server
	remover       *Remover
	peers         *peers.Peers
	session       Session
	calls         *rpc.Client
	life          Lifecycle
	log           *slog.Logger
	timer         activationTimer
}

func newUpgrader(c Config, r *Remover) *Upgrader {
	u := &Upgrader{
		activateAfter: c.File.Raft.ActivateAfter, raft: c.Raft, remover: r, peers: c.Peers, session: c.Session,
		calls: c.Calls, life: c.Life, log: c.Logger,
	}
	c.Mux.Handle(callUpgrade, func(ctx context.Context, _ transport.Peer, _ []byte) ([]byte, error) {
		return u.serveStatus(ctx, false)
	})
	c.Mux.Handle(callActivate, func(ctx context.Context, _ transport.Peer, _ []byte) ([]byte, error) {
		return u.serveStatus(ctx, true)
	})
	return u
}

// Status asks the leader for the state of the upgrade.
func (u *Upgrader) Status(ctx context.Context) (UpgradeStatus, error) {
	return u.askLeader(ctx, callUpgrade, rpc.Read)
}

// Activate asks the leader to activate the next version now. A node learns of it when it renews its lease. Activate
// waits for that, so that the caller's next request to this node can use the version.
func (u *Upgrader) Activate(ctx context.Context) (UpgradeStatus, error) {
	status, err := u.askLeader(ctx, callActivate, activatePolicy)
	for err == nil && ctx.Err() == nil {
		if own := u.session.Authority(); own.Active >= status.Active || own.LeaseUntil <= u.session.Now() {
			break
		}
		time.Sleep(activationPoll)
	}
	return status, err
}

// Blockers returns how many nodes delay the next version. It is only meaningful on the leader.
func (u *Upgrader) Blockers() int { return u.timer.Behind() }

// Pending is a best-effort Status. It is empty if no member supports a newer version, or if the leader does not reply
// in time.
func (u *Upgrader) Pending(ctx context.Context) UpgradeStatus {
	power, newer := u.session.Authority(), false
	for _, v := range u.Supported() {
		newer = newer || v > uint32(power.Active)
	}
	if !newer || !power.Leads(u.session.Now()) {
		return UpgradeStatus{}
	}
	ctx, cancel := context.WithTimeout(ctx, pingTimeout+rpc.QueryTimeout)
	defer cancel()
	r, err := u.Status(ctx)
	if err != nil {
		u.log.Debug("the leader did not report what blocks the next cluster version", "error", err)
		return UpgradeStatus{}
	}
	return r
}

// Supported returns the newest version that each registered member supports.
func (u *Upgrader) Supported() map[sharding.Member]uint32 {
	out := map[sharding.Member]uint32{}
	for _, m := range u.peers.Registered() {
		out[m.Member] = uint32(m.Info.MaxWire)
	}
	return out
}

func (u *Upgrader) askLeader(ctx context.Context, method string, policy rpc.Policy) (r UpgradeStatus, err error) {
	body, err := u.calls.CallLeader(ctx, method, nil, policy)
	if err == nil {
		err = rpc.Unmarshal(body, &r)
	}
	return r, err
}

// serveStatus replies with the status on the leader, after activating the next version if requested.
func (u *Upgrader) serveStatus(ctx context.Context, activate bool) ([]byte, error) {
	if !u.raft.Leads() {
		return nil, rpc.ErrNotLeader
	}
	if activate {
		if err := u.activate(ctx); err != nil {
			return nil, err
		}
	}
	at, err := u.evaluate(ctx)
	if err != nil {
		err = &problem.Error{Kind: problem.Unavailable, Detail: err.Error()}
		if activate {
			err = rpc.Partial(err)
		}
		return nil, err
	}
	r := statusOf(at)
	if due := u.timer.Due(at, u.activateAfter); !due.IsZero() {
		r.Due = due.UnixMilli()
	}
	return cbor.Marshal(r)
}

func statusOf(at versionState) UpgradeStatus {
	r := UpgradeStatus{Active: at.Active, Activated: at.Activated, Next: at.Next}
	for _, b := range at.Behind {
		r.Behind = append(r.Behind, Blocker{b.Node, b.String()})
	}
	return r
}

// run activates the next version once every node has supported it for raft.activate_after, while this node leads.
func (u *Upgrader) run(ctx context.Context) {
	tick := sys.NewTicker(versionCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		at, err := versionState{}, rpc.ErrNotLeader
		if u.raft.Leads() {
			at, err = u.evaluate(ctx)
		}
		if err != nil || ctx.Err() != nil || u.life.Stopping() {
			u.timer.Reset()
			continue
		}
		after := u.activateAfter
		due := u.timer.Observe(at, time.Now(), after)
		if news := u.timer.News(at, after); news != "" {
			u.log.Info(news, "active", at.Active)
		}
		if due {
			if err := u.activate(ctx); err != nil && ctx.Err() == nil {
				u.log.Warn("the next version could not be activated yet: trying again",
					"version", at.Next, "error", err)
			}
		}
	}
}

// activate activates the newest version that every node supports, if there is one. It runs on the leader.
func (u *Upgrader) activate(ctx context.Context) error {
	at, err := u.evaluate(ctx)
	if err != nil || at.Next == 0 {
		return err
	}
	if len(at.Behind) > 0 {
		return blockedError(at)
	}
	for _, id := range at.Free {
		if err := u.remover.removeServer(ctx, protocol.PutServer{Server: id}); err != nil {
			return err
		}
	}
	return u.raft.WithServers(ctx, func(servers []sharding.Incarnation) error {
		at, err := u.evaluateFor(ctx, servers)
		if err != nil || at.Next == 0 {
			return err
		}
		if len(at.Behind) > 0 {
			return blockedError(at)
		}
		a, err := u.raft.Request(ctx, coordinator.ActivateVersion{Version: at.Next, Servers: servers})
		if err != nil {
			return err
		}
		return control.ErrorOf(a)
	})
}

func blockedError(at versionState) error {
	return &problem.Error{Kind: problem.Conflict, Detail: metadata.WaitsFor(at.Next, at.Behind),
		Hint: "drover cluster upgrade lists what each node reads"}
}

// evaluate determines the next version and who blocks it. If there is one, it pings all registered members.
func (u *Upgrader) evaluate(ctx context.Context) (versionState, error) {
	servers, err := u.raft.Servers()
	if err != nil {
		return versionState{}, err
	}
	return u.evaluateFor(ctx, servers)
}

// evaluateFor is evaluate for a given Raft configuration.
func (u *Upgrader) evaluateFor(ctx context.Context, servers []sharding.Incarnation) (at versionState, err error) {
	var members []protocol.MemberRecord
	u.raft.View(func() {
		s := u.raft.Machine.State()
		at.Active, at.Activated = s.Version(), s.Activated()
		at.Next, members = s.Next(servers, metadata.Outlook{}), s.Members()
	})
	if at.Next == 0 {
		return at, nil
	}
	voters, err := u.raft.VoterIDs()
	if err != nil {
		return at, err
	}
	seen := u.ping(ctx, members)
	seen.Free = removableServers(servers, voters, members, seen.Ended, u.peers.Members())
	u.raft.View(func() {
		s := u.raft.Machine.State()
		if at.Next = s.Next(servers, seen); at.Next == 0 {
			return
		}
		at.Behind = s.Behind(at.Next, servers, seen)
		heard := seen
		heard.Silent = nil
		at.Silent = len(at.Behind) > 0 && len(s.Behind(at.Next, servers, heard)) == 0
	})
	for _, id := range servers {
		if seen.Free[id] {
			at.Free = append(at.Free, id)
		}
	}
	return at, nil
}

// ping finds out which registered members are running. The registration of a killed node stays in the log until its
// lease expires, and the node may meanwhile have been restarted with another release.
func (u *Upgrader) ping(ctx context.Context, members []protocol.MemberRecord) metadata.Outlook {
	byName := map[sharding.NodeID]gossip.Member{}
	for _, m := range u.peers.Members() {
		byName[m.Name] = m
	}
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	seen := metadata.Outlook{Silent: map[sharding.Member]bool{}, Ended: map[sharding.Member]bool{}}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range members {
		who := m.Member
		now, known := byName[who.Node]
		isNow := known && now.Identity() == who
		wg.Go(func() {
			if !isNow || now.Status == gossip.Up || now.Status == gossip.Leaving {
				_, err := u.calls.Call(ctx, who, callReady, nil)
				if _, refused := errors.AsType[*transport.RemoteError](err); err == nil || refused {
					return
				}
			}
			mu.Lock()
			defer mu.Unlock()
			if isNow && now.Status == gossip.Left || known && !isNow && now.Status == gossip.Up {
				seen.Ended[who] = true
			} else {
				seen.Silent[who] = true
			}
		})
	}
	wg.Wait()
	return seen
}
