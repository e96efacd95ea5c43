package consensus

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"pgregory.net/rapid"

	"github.com/droverhq/drover/sharding"
)

// machines is a cluster whose machines end in order, come back and are replaced. Nothing runs: raft's changes are made
// as planned.
type machines struct {
	t       interface{ Fatalf(string, ...any) }
	servers []raftServer
	known   []Server
	leader  sharding.Incarnation
}

func (m *machines) at(id sharding.Incarnation) *Server {
	return &m.known[slices.IndexFunc(m.known, func(s Server) bool { return s.ID == id })]
}

func (m *machines) live() map[sharding.Incarnation]bool {
	live := map[sharding.Incarnation]bool{}
	for _, k := range m.known {
		live[k.ID] = k.Up
	}
	return live
}

// settle makes the changes that the leader wants to make, each of which the voters must be able to commit.
func (m *machines) settle() {
	for step := 0; ; step++ {
		if step > 40 {
			m.t.Fatalf("it does not settle: %v of %v", m.servers, m.known)
		}
		c := planChange(m.servers, m.known, m.leader, 10*time.Second)
		if c.Op == noChange {
			return
		}
		if err := checkQuorum(m.servers, m.live(), c); err != nil {
			m.t.Fatalf("%v in %v: %v", c, m.servers, err)
		}
		at := slices.IndexFunc(m.servers, func(s raftServer) bool { return s.ID == c.ID })
		switch {
		case at < 0:
			m.servers = append(m.servers, raftServer{c.ID, c.Address, c.Op == addVoter})
		case c.Op == removeServer:
			m.servers = slices.Delete(m.servers, at, at+1)
		case c.Op == demoteVoter:
			m.servers[at].Voter = false
		default:
			m.servers[at].Address = c.Address
			m.servers[at].Voter = m.servers[at].Voter || c.Op == addVoter
		}
	}
}

// elect lets another live voter lead, as a handover or an election does.
func (m *machines) elect(but sharding.Incarnation) {
	live := m.live()
	for _, s := range m.servers {
		if s.Voter && live[s.ID] && s.ID != but {
			m.leader = s.ID
			return
		}
	}
}

// end is what a node does at SIGTERM: it asks for a successor, hands leadership over if it has it, asks the next
// leader, and is gone.
func (m *machines) end(id sharding.Incarnation) {
	m.at(id).Ending = true
	m.settle()
	if m.leader == id {
		m.elect(id)
		m.settle()
	}
	s := m.at(id)
	s.Ending, s.Up, s.Ready, s.Left, s.Gone = false, false, false, true, 0
	if m.leader != id {
		m.settle()
	}
}

// Under any order of ends by SIGTERM, of machines that come back and of new ones, with time between, the live voters
// are a majority, as long as as many coordinators are live as a majority has members. In the end none of the first
// machines needs to be left.
func TestMachinesAreReplacedOneByOne(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &machines{t: t, servers: []raftServer{voter(1)}, known: []Server{up(1)}, leader: sid(1)}
		next := byte(2)
		for range rapid.IntRange(1, 60).Draw(t, "events") {
			var ups, away []sharding.Incarnation
			for _, k := range m.known {
				if k.Up {
					ups = append(ups, k.ID)
				} else {
					away = append(away, k.ID)
				}
			}
			voters, _ := quorum(m.servers, m.live())
			switch what := rapid.SampledFrom([]string{"join", "end", "end", "return", "time"}).Draw(t, "event"); {
			case what == "join" && next < 200:
				s := up(next)
				s.Address = fmt.Sprint("host-", next)
				m.known = append(m.known, s)
				next++
			case what == "end" && len(ups)-1 > voters/2:
				m.end(rapid.SampledFrom(ups).Draw(t, "who"))
			case what == "return" && len(away) > 0:
				s := m.at(rapid.SampledFrom(away).Draw(t, "who"))
				s.Up, s.Ready, s.Left, s.Gone = true, true, false, 0
			case what == "time":
				passes := []time.Duration{time.Second, 2 * time.Minute, time.Hour}
				for i := range m.known {
					if !m.known[i].Up {
						m.known[i].Gone += rapid.SampledFrom(passes).Draw(t, "time")
					}
				}
			}
			m.settle()
			all, alive := quorum(m.servers, m.live())
			if 2*alive <= all || all > MaxVoters {
				t.Fatalf("%d of %d voters are live: %v of %v", alive, all, m.servers, m.known)
			}
		}
	})
}

// Three machines are replaced, one after the other, the old one ending before the new one is there or after it. None
// of the first is in the configuration in the end.
func TestNoneOfTheFirstIsLeft(t *testing.T) {
	for _, newFirst := range []bool{true, false} {
		m := &machines{t: t, leader: sid(1)}
		m.servers, m.known = cast(t, "1 2 3")
		for n := byte(1); n <= 3; n++ {
			if !newFirst {
				m.end(sid(n))
			}
			s := up(n + 10)
			s.Address = fmt.Sprint("host-", n)
			m.known = append(m.known, s)
			m.settle()
			if newFirst {
				m.end(sid(n))
			}
			all, alive := quorum(m.servers, m.live())
			assert.Equal(t, 3, all)
			assert.Equal(t, 3, alive, "%v", m.servers)
		}
		for i := range m.known {
			if !m.known[i].Up {
				m.known[i].Gone = time.Hour
			}
		}
		m.settle()
		assert.Len(t, m.servers, 3, "the first ones are let go of")
	}
}
