package bootstrap

import (
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/sharding"
)

const (
	repeatEvery = 300 * time.Millisecond // what has no answer yet is said again
	patience    = 1500 * time.Millisecond
	turn        = 400 * time.Millisecond // how much longer each one waits than the one before it by name
	mostTurns   = 10
	mostVotes   = 64 // ballots of which it is known who has accepted them
)

// Machine is one server's part of a founding. It asks others, and answers them as an acceptor.
type Machine struct {
	cfg     Config
	state   State
	cluster sharding.Incarnation // that this server belongs to; zero: none yet
	told    bool                 // Found has been given since the start

	seen   []Seen // all others, by server
	try    *try   // this server's own; nil: none
	votes  []vote
	round  uint64           // the highest that was heard of
	moved  sharding.Instant // when anybody's try moved last, or this server began to see enough others
	saw    bool             // … and it still does
	spoke  sharding.Instant // when what was accepted was told last
	failed int              // tries in a row that came to nothing
	asked  int              // how often members of a cluster were asked about it
}

// try is one ballot of this server.
type try struct {
	ballot    Ballot
	since     sharding.Instant
	sent      sharding.Instant
	asked     []sharding.Incarnation
	promises  []Message // one of each server, its own too
	accepting bool
}

// vote lists who has accepted a ballot.
type vote struct {
	ballot   Ballot
	founding Founding
	servers  []sharding.Incarnation
}

// New makes a machine from the state that was saved last; the zero State is that of a new server. What another server
// has saved does not count. cluster is the one that this server belongs to already; zero: none.
func New(cfg Config, saved State, cluster sharding.Incarnation) *Machine {
	if saved.Server != cfg.Self.Server {
		saved = State{Server: cfg.Self.Server}
	}
	m := &Machine{cfg: cfg, state: saved, cluster: cluster, round: saved.Promised.Round}
	if saved.Decided && cluster.IsZero() {
		m.cluster = saved.Founding.Cluster
	}
	return m
}

// State gives what is to be on disk.
func (m *Machine) State() State { return m.state }

// Step takes an event. Time only goes on.
func (m *Machine) Step(at sharding.Instant, ev Event) []Command {
	s := step{Machine: m, at: at}
	switch ev := ev.(type) {
	case Ticked:
		s.tick()
	case Saw:
		m.seen = slices.Clone(ev.Others)
		slices.SortFunc(m.seen, func(a, b Seen) int { return slices.Compare(a.Server[:], b.Server[:]) })
	case Received:
		s.receive(ev.Message)
	case Belonged:
		s.belong(ev.Cluster)
	}
	return s.out
}

// step collects the commands of one event.
type step struct {
	*Machine
	at  sharding.Instant
	out []Command
}

func (s *step) save() { s.out = append(s.out, Save{s.state}) }

func (s *step) send(to sharding.Incarnation, msg Message) {
	if to == s.cfg.Self.Server {
		return
	}
	msg.From, msg.Expect = s.cfg.Self, s.cfg.Expect
	s.out = append(s.out, Send{to, msg})
}

func (s *step) tick() {
	if !s.cluster.IsZero() {
		if f := s.state.Founding; s.state.Decided && !s.told && f.Cluster == s.cluster {
			s.told = true
			s.out = append(s.out, Found{f}) // the process ended before it had carried this out, or after
		}
		return
	}
	var settled []sharding.Incarnation
	for _, o := range s.seen {
		switch {
		case o.Cluster.IsZero():
		case o.Cluster == s.state.Founding.Cluster: // nobody belongs to a cluster that is not decided
			s.decide(s.state.Founding)
			return
		case o.Up:
			settled = append(settled, o.Server)
		}
	}
	if len(settled) > 0 {
		s.asked++ // each in turn: the cluster may be large, and one of them away
		s.send(settled[s.asked%len(settled)], Message{Kind: Ask})
		return
	}
	if s.cfg.Expect == 0 {
		return
	}
	if !s.state.Accepted.IsZero() && s.at.Sub(s.spoke) >= repeatEvery {
		s.tellAccepted()
	}
	if s.try != nil {
		if s.at.Sub(s.try.since) < patience<<min(s.failed, 3) {
			s.repeat()
			return
		}
		s.try, s.moved = nil, s.at
		s.failed++
	}
	sees := s.own().Kind == None
	if sees && !s.saw {
		s.moved = s.at
	}
	s.saw = sees
	if sees && s.at.Sub(s.moved) >= s.myTurn() {
		s.begin()
	}
}

// myTurn is how long nothing may have moved before this server tries.
func (s *step) myTurn() time.Duration {
	before := 0
	for _, o := range s.seen {
		if o.Up && o.Name < s.cfg.Self.Name {
			before++
		}
	}
	return turn * time.Duration(min(before, mostTurns))
}

// begin starts a ballot: this server is the first to promise.
func (s *step) begin() {
	s.round++
	s.try = &try{ballot: Ballot{s.round, s.cfg.Self.Server}, since: s.at}
	s.state.Promised = s.try.ballot
	s.savePromise()
	s.try.promises = []Message{s.promise()}
	s.advance()
	if s.try != nil && !s.try.accepting {
		s.repeat()
	}
}

// alone says that this server founds a cluster with whomever it sees, and waits for nobody.
func (m *Machine) alone() bool { return m.cfg.Expect == 1 }

func (s *step) savePromise() {
	if !s.cfg.Mutations.Durable {
		s.save()
	}
}

func (s *step) promise() Message {
	return Message{
		Kind:     Promise,
		From:     s.cfg.Self,
		Ballot:   s.state.Promised,
		Last:     s.state.Accepted,
		Founding: s.state.Founding,
		Known:    s.seen,
	}
}

// repeat says once more what has no answer yet.
func (s *step) repeat() {
	if s.try.sent != 0 && s.at.Sub(s.try.sent) < repeatEvery {
		return
	}
	s.try.sent = s.at
	if s.try.accepting {
		s.askToAccept()
		return
	}
	s.try.asked = nil
	s.ask()
}

// ask asks those for a promise that this ballot has not asked yet, as far as they are known by now.
func (s *step) ask() {
	for _, o := range s.known() {
		if o.Up && o.Cluster.IsZero() && !s.promised(o.Server) && !slices.Contains(s.try.asked, o.Server) {
			s.try.asked = append(s.try.asked, o.Server)
			s.send(o.Server, Message{Kind: Prepare, Ballot: s.try.ballot})
		}
	}
}

func (s *step) askToAccept() {
	for _, p := range s.try.promises {
		if !s.hasAccepted(s.try.ballot, p.From.Server) {
			s.send(p.From.Server, Message{Kind: Accept, Ballot: s.try.ballot, Founding: s.state.Founding})
		}
	}
}

func (m *Machine) promised(server sharding.Incarnation) bool {
	return slices.ContainsFunc(m.try.promises, func(p Message) bool { return p.From.Server == server })
}

// known lists all others that this server or anybody who has promised sees, by server. Whom one of them has as up is
// up.
func (m *Machine) known() []Seen {
	all := slices.Clone(m.seen)
	if m.try != nil {
		for _, p := range m.try.promises {
			all = append(all, p.Known...)
		}
	}
	slices.SortStableFunc(all, func(a, b Seen) int { return slices.Compare(a.Server[:], b.Server[:]) })
	var out []Seen
	for _, o := range all {
		last := len(out) - 1
		switch {
		case o.Server == m.cfg.Self.Server:
		case last < 0 || out[last].Server != o.Server:
			out = append(out, o)
		default:
			out[last].Up = out[last].Up || o.Up
			if out[last].Cluster.IsZero() {
				out[last].Cluster = o.Cluster
			}
		}
	}
	return out
}

// advance goes on to the second phase once there are promises enough.
func (s *step) advance() {
	if s.try.accepting || !s.enough() {
		return
	}
	var last Ballot
	var f Founding
	for _, p := range s.try.promises {
		if p.Last.Compare(last) > 0 {
			last, f = p.Last, p.Founding
		}
	}
	if last.IsZero() {
		f = s.newFounding()
	}
	s.try.accepting, s.try.sent = true, s.at
	s.state.Accepted, s.state.Founding = s.try.ballot, f
	s.save()
	s.count(s.try.ballot, f, s.cfg.Self.Server)
	if s.cluster.IsZero() {
		s.askToAccept()
	}
}

// enough says whether the promises are such that no other founding can have gone by them, now or before.
func (s *step) enough() bool {
	if s.cfg.Mutations.Count {
		return 2*len(s.try.promises) > len(s.seen)+1
	}
	return s.obstacle(s.known(), s.try.promises).Kind == None
}

// newFounding makes the greatest odd number of those that have promised, by name, the first voters.
func (s *step) newFounding() Founding {
	var voters []Voter
	for _, p := range s.try.promises {
		voters = append(voters, p.From)
	}
	slices.SortFunc(voters, func(a, b Voter) int { return strings.Compare(string(a.Name), string(b.Name)) })
	n := min(len(voters), MostVoters)
	if n%2 == 0 {
		n--
	}
	return Founding{Cluster: s.cfg.NewID(), Voters: voters[:n]}
}

func (s *step) receive(msg Message) {
	from := msg.From.Server
	if !s.cluster.IsZero() {
		if msg.Kind != Decided && msg.Kind != Belongs {
			s.send(from, s.answer())
		}
		return
	}
	settled := msg.Kind == Decided || msg.Kind == Belongs
	counts := msg.Expect == s.cfg.Expect || msg.Expect == 1 || s.alone()
	if s.cfg.Expect == 0 || !settled && !counts {
		return // whoever counts otherwise decides nothing together with this server
	}
	s.round = max(s.round, msg.Ballot.Round)
	switch msg.Kind {
	case Prepare:
		s.prepare(from, msg.Ballot)
	case Promise:
		if s.try != nil && msg.Ballot == s.try.ballot && !s.try.accepting && !s.promised(from) {
			s.try.promises = append(s.try.promises, msg)
			s.moved = s.at
			s.advance()
			if s.try != nil && !s.try.accepting {
				s.ask() // it may have named others
			}
		}
	case Accept, Accepted:
		s.accept(msg)
	case Refused:
		if s.try != nil && msg.Ballot.Compare(s.try.ballot) > 0 {
			s.try, s.moved = nil, s.at
		}
	case Decided:
		s.decide(msg.Founding)
	case Belongs:
		s.belong(msg.Cluster)
	}
}

// belong ends the founding, as there is a cluster for this server. It may be the one that it has accepted: nobody
// belongs to a cluster that is not decided.
func (s *step) belong(cluster sharding.Incarnation) {
	switch cluster {
	case s.cluster:
	case s.state.Founding.Cluster:
		s.decide(s.state.Founding)
	default:
		s.cluster, s.try = cluster, nil
		s.out = append(s.out, Join{cluster})
	}
}

// answer tells those that still decide which cluster there is.
func (s *step) answer() Message {
	if s.state.Decided && s.state.Founding.Cluster == s.cluster {
		return Message{Kind: Decided, Founding: s.state.Founding}
	}
	return Message{Kind: Belongs, Cluster: s.cluster}
}

func (s *step) prepare(from sharding.Incarnation, b Ballot) {
	switch c := b.Compare(s.state.Promised); {
	case c < 0:
		s.send(from, Message{Kind: Refused, Ballot: s.state.Promised})
		return
	case c > 0:
		s.state.Promised, s.try = b, nil
		s.savePromise()
	}
	s.moved = s.at
	s.send(from, s.promise())
}

// accept takes the founding of a ballot, whoever tells of it: the one that asks, or one that has accepted it.
func (s *step) accept(msg Message) {
	if msg.Ballot.Compare(s.state.Promised) < 0 && !s.cfg.Mutations.Promise {
		s.count(msg.Ballot, msg.Founding, msg.From.Server)
		if s.cluster.IsZero() && msg.Kind == Accept {
			s.send(msg.From.Server, Message{Kind: Refused, Ballot: s.state.Promised})
		}
		return
	}
	if s.state.Accepted != msg.Ballot {
		if s.try != nil && s.try.ballot != msg.Ballot {
			s.try = nil
		}
		s.state.Promised, s.state.Accepted, s.state.Founding = msg.Ballot, msg.Ballot, msg.Founding
		s.moved = s.at
		s.save()
		s.tellAccepted()
	} else if msg.Kind == Accept {
		s.send(msg.From.Server, Message{Kind: Accepted, Ballot: msg.Ballot, Founding: msg.Founding})
	}
	s.count(msg.Ballot, msg.Founding, msg.From.Server, s.cfg.Self.Server)
}

// tellAccepted tells all that are up what this server has accepted.
func (s *step) tellAccepted() {
	s.spoke = s.at
	msg := Message{Kind: Accepted, Ballot: s.state.Accepted, Founding: s.state.Founding}
	for _, to := range s.company() {
		s.send(to, msg)
	}
}

// company lists the others that are up and those that are to vote, by server.
func (m *Machine) company() (out []sharding.Incarnation) {
	for _, o := range m.known() {
		if o.Up && o.Cluster.IsZero() {
			out = append(out, o.Server)
		}
	}
	for _, v := range m.state.Founding.Voters {
		out = append(out, v.Server)
	}
	slices.SortFunc(out, func(a, b sharding.Incarnation) int { return slices.Compare(a[:], b[:]) })
	return slices.Compact(out)
}

func (m *Machine) hasAccepted(b Ballot, server sharding.Incarnation) bool {
	return slices.ContainsFunc(m.votes, func(v vote) bool {
		return v.ballot == b && slices.Contains(v.servers, server)
	})
}

// count notes who has accepted a ballot, and ends the founding once they are enough. Whose ballot it is accepted it
// before anybody else.
func (s *step) count(b Ballot, f Founding, servers ...sharding.Incarnation) {
	i := slices.IndexFunc(s.votes, func(v vote) bool { return v.ballot == b })
	if i < 0 {
		if len(s.votes) == mostVotes {
			s.votes = slices.Delete(s.votes, 0, 1)
		}
		i = len(s.votes)
		s.votes = append(s.votes, vote{ballot: b, founding: f, servers: []sharding.Incarnation{b.Server}})
	}
	v := &s.votes[i]
	for _, server := range servers {
		if !slices.Contains(v.servers, server) {
			v.servers = append(v.servers, server)
		}
	}
	need := s.cfg.Expect
	if s.alone() {
		if s.try == nil || s.try.ballot != b {
			return // who made it will tell
		}
		need = len(s.try.promises)
	}
	if s.cfg.Mutations.Count {
		need = (len(s.seen)+1)/2 + 1
	}
	if len(v.servers) >= need {
		s.decide(f)
	}
}

// decide ends the founding.
func (s *step) decide(f Founding) {
	company := s.company()
	s.state.Founding, s.state.Decided = f, true
	s.cluster, s.try, s.told, s.votes = f.Cluster, nil, true, nil
	s.save()
	for _, to := range append(company, s.company()...) {
		s.send(to, Message{Kind: Decided, Founding: f})
	}
	s.out = append(s.out, Found{f})
}
