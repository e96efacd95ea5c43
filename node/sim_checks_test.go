package node

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
)

const (
	// failoverBound is lease_ttl × 1.1 + 1 s, an election, and the attempt of a client that was under way.
	failoverBound = 6500*time.Millisecond + 3*time.Second + 3*time.Second
	// harmlessBound is for progress after a fault that has stopped no node unannounced.
	harmlessBound = 10 * time.Second
	// recoveryBound is for progress after any faults. Parked work is retried after a minute at the latest.
	recoveryBound = 75 * time.Second
	// diagnosisDelay is how long after the end of a fault a node may still be found unhealthy because of it.
	diagnosisDelay = 5 * time.Second
	// healthyBound is for all replicas to be in sync again, and all conditions to be cleared.
	healthyBound = 5 * time.Minute
)

// checkFailover requires that every account takes a write while one node is gone, and that its follower gets it.
func (s *simulation) checkFailover() {
	began := time.Now()
	var written [simAccountCount]atomic.Bool // a higher version would not do: its write may precede the fault
	for account := range simAccountCount {
		s.bank.writers.Go(func() {
			s.bank.transfer(account)
			written[account].Store(true)
		})
	}
	s.await("failover", failoverBound, func(context.Context) error {
		for account := range written {
			if !written[account].Load() {
				return fmt.Errorf("account %d has taken no write", account)
			}
		}
		return nil
	})
	s.slowestFailover = max(s.slowestFailover, time.Since(began))
	s.faultf("  failover within %s", time.Since(began))
	s.awaitFollowers(followerBound)
}

// followerBound is for a client to leave a node that has fallen silent (45 s), and to try that node once more (12 s).
const followerBound = 60 * time.Second

func (s *simulation) awaitFollowers(bound time.Duration) {
	want := s.bank.versions()
	s.await("followers", bound, func(context.Context) error {
		s.bank.mu.Lock()
		defer s.bank.mu.Unlock()
		for account, position := range s.bank.followed {
			if position < want[account] {
				return fmt.Errorf("the follower of account %d is at %d of %d", account, position, want[account])
			}
		}
		return nil
	})
}

// checkProgress requires that every account serves, and that the Sends that it has made so far are answered.
func (s *simulation) checkProgress(bound time.Duration) {
	var accounts sync.WaitGroup
	for account := range simAccountCount {
		accounts.Go(func() {
			var sent *[simAccountCount]uint64
			s.await(fmt.Sprint("account ", account), bound, func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
				defer cancel()
				a, err := s.bank.show(ctx, s.bank.routed, account)
				if err != nil {
					return err
				}
				if sent == nil {
					sent = &a.Sent
				}
				for to, answered := range a.Answered {
					if answered < sent[to] {
						return fmt.Errorf("%d of its %d Sends to account %d are answered", answered, sent[to], to)
					}
				}
				return nil
			})
		})
	}
	accounts.Wait()
}

// awaitHealthy waits until all nodes are ready and healthy, and all replicas in sync.
func (s *simulation) awaitHealthy() {
	for _, command := range s.afterHealing {
		s.await("a step after healing", recoveryBound, command)
	}
	s.afterHealing = nil
	s.await("a healthy cluster", healthyBound, func(ctx context.Context) error {
		for _, m := range s.machines {
			if ready := m.process.Load().admin.Ready(); !ready.Ready {
				return fmt.Errorf("%s is not ready: %+v", m, ready)
			}
		}
		api := s.machines[0].api
		replication, err := client.Get(ctx, api, spec.Replication)
		if err != nil {
			return err
		}
		for _, t := range replication.Types {
			reshard, err := client.Call(ctx, api, spec.ReshardStatus, spec.ReshardTarget{Type: t.Type})
			if err != nil || reshard.State != spec.ReshardIdle || t.UnderReplicated+t.BelowMinReplicas+t.Blocked > 0 {
				return fmt.Errorf("%+v, reshard %+v, error %w", t, reshard, err)
			}
		}
		for _, member := range s.machines[0].process.Load().data.Members() {
			if len(member.Conditions) > 0 {
				return fmt.Errorf("%s has conditions: %+v", member.Member, member.Conditions)
			}
		}
		return nil
	})
	s.faultf("healthy")
}

// watchRaft requires that no server's term goes back, also across crashes, and that a term has one leader.
func (s *simulation) watchRaft(ctx context.Context, machines []*simMachine) {
	terms, leaders := map[sharding.Incarnation]uint64{}, map[uint64]*simMachine{}
	for pause := time.Millisecond; sleepIn(ctx, pause); {
		pause = 20 * time.Millisecond
		for _, m := range machines {
			p := m.process.Load()
			if p == nil || p.raft == nil {
				continue
			}
			term := p.raft.Term()
			if term < terms[p.server] {
				s.failf("the Raft term of %s has gone back from %d to %d", m, terms[p.server], term)
			}
			terms[p.server] = term
			_, leader, known := p.raft.Leader()
			if !known { // two leaders would depose each other within a round trip
				pause = 2 * time.Millisecond
			}
			if leader != p.server || p.raft.Term() != term {
				continue
			}
			if leaders[term] = cmp.Or(leaders[term], m); leaders[term] != m {
				s.failf("both %s and %s lead in term %d", leaders[term], m, term)
			}
		}
	}
}

// simTells is the tells of one episode, which one node sends to new entities.
type simTells struct {
	s        *simulation
	accepted map[string]int // by entity
	done     chan struct{}
}

// startTells sends tells faster than the service takes them, so that they are waiting when the faults begin.
func (s *simulation) startTells(from *simMachine) *simTells {
	tells := &simTells{s: s, accepted: map[string]int{}, done: make(chan struct{})}
	p, episode := from.process.Load(), s.episodes
	go func() {
		defer close(tells.done)
		for i := range 200 {
			id := fmt.Sprint(episode, "-", i%2)
			if cmdPost.Tell(p, simInboxes.Ref(id), tells.accepted[id]+1) == nil {
				tells.accepted[id]++
			}
			if i >= 160 && i%2 == 1 {
				s.sleep(100 * time.Millisecond)
			}
		}
	}()
	return tells
}

// check requires that no tell was delivered twice or out of order, and if lossless, that all were delivered.
func (tells *simTells) check(lossless bool) {
	s := tells.s
	<-tells.done
	if len(tells.accepted) == 0 && s.ok() { // the first ones precede the faults
		s.failf("a healthy node has accepted no tell")
	}
	for id, accepted := range tells.accepted {
		s.await("inbox "+id, recoveryBound, func(ctx context.Context) error {
			in, err := cmdShowInbox.Ask(ctx, s.bank.routed, simInboxes.Ref(id), durable.None{})
			switch {
			case err != nil:
				return err
			case in.OutOfOrder > 0:
				s.failf("inbox %s has got tells twice or out of order: %+v", id, in)
			case lossless && in.Count != accepted:
				return fmt.Errorf("a planned change has delivered %d of %d tells", in.Count, accepted)
			}
			return nil
		})
	}
}

// awaitReunion requires that co-located inboxes come back to the nodes of their accounts.
func (s *simulation) awaitReunion() {
	if !s.colocated {
		return
	}
	s.await("the reunion of inboxes and accounts", recoveryBound, func(ctx context.Context) error {
		v, err := client.Get(ctx, s.machines[0].api, spec.Rules)
		if err != nil {
			return err
		}
		for _, t := range v.Types {
			if t.ColocateWith != "" && t.ColocateInactive == "" && t.Apart == 0 {
				return nil
			}
		}
		return fmt.Errorf("%+v", v.Types)
	})
}

// checkFinalState waits until all work has ended, and requires that it was done exactly once.
func (s *simulation) checkFinalState() {
	s.await("the end of all work", recoveryBound+maxClockStep, func(ctx context.Context) error {
		var transfers uint64
		accounts, err := settledAccounts(func(i int) (simAccount, error) { return s.bank.show(ctx, s.bank.routed, i) })
		for _, a := range accounts {
			transfers += a.Version
		}
		if made := s.bank.transfers.Load(); err == nil && transfers != made {
			s.failf("clients have made %d transfers, and the accounts have %d", made, transfers)
		}
		return err
	})
	s.awaitFollowers(followerBound)
}

// settledAccounts reads all accounts. It returns an error unless each Send, alarm and effect has happened once.
func settledAccounts(show func(int) (simAccount, error)) (accounts [simAccountCount]simAccount, err error) {
	var cents int64
	for i := range accounts {
		if accounts[i], err = show(i); err != nil {
			return accounts, err
		}
		cents += accounts[i].Cents
	}
	for from, a := range accounts {
		for to, sent := range a.Sent {
			if a.Answered[to] != sent || accounts[to].Received[from] != sent {
				return accounts, fmt.Errorf("of %d Sends from account %d to %d, %d are received and %d answered",
					sent, from, to, accounts[to].Received[from], a.Answered[to])
			}
		}
		if len(a.Open)+len(a.Violations) > 0 {
			return accounts, fmt.Errorf("account %d has open work %v, violations %q", from, a.Open, a.Violations)
		}
	}
	if cents != 0 {
		return accounts, fmt.Errorf("the accounts add up to %d cents", cents)
	}
	return accounts, nil
}

// describeTimeout is how long the report of a failure waits for a node.
const describeTimeout = 5 * time.Second

// describe returns what each running node says about the cluster, for the report of a failure. It sends all requests
// at once, so that one which a fault blocks does not delay the others.
func (s *simulation) describe() string {
	ctx, cancel := context.WithTimeout(context.Background(), describeTimeout)
	defer cancel()
	var lines []*string
	var requests sync.WaitGroup
	show := func(what string, get func() (any, error)) {
		lines = append(lines, &what)
		requests.Go(func() {
			if view, err := get(); err != nil {
				what += fmt.Sprint(": error: ", err)
			} else if text, err := json.Marshal(view); err != nil {
				what += fmt.Sprintf(": %+v", view)
			} else {
				what += ": " + string(text)
			}
		})
	}
	for _, m := range s.machines {
		p := m.process.Load()
		if p == nil {
			lines = append(lines, new("== "+m.name+" is down"))
			continue
		}
		lines = append(lines, new("== "+m.name))
		show("ready", func() (any, error) { return p.admin.Ready(), nil })
		show("dead letters", func() (any, error) {
			letters, _ := p.DeadLetters()
			return letters[max(0, len(letters)-10):], nil
		})
		for _, t := range m.cfg.Types {
			query := spec.TypeQuery{Type: sharding.TypeName(t.Name)}
			show("shards", func() (any, error) { return client.Call(ctx, m.api, spec.Shards, query) })
		}
		show("health", func() (any, error) { return client.Get(ctx, m.api, spec.Health) })
		for account := range simAccountCount {
			request := spec.EntityRequest{Type: sharding.TypeName(simAccounts), ID: accountRef(account).ID}
			show("account "+request.ID, func() (any, error) {
				return client.Call(ctx, m.api, spec.InspectEntity, request)
			})
		}
	}
	requests.Wait()
	var b strings.Builder
	for _, line := range lines {
		fmt.Fprintln(&b, *line)
	}
	return b.String()
}
