package consensus

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/droverhq/drover/sharding"
)

func sid(n byte) sharding.Incarnation { return sharding.Incarnation{n} }

func up(n byte) Server {
	return Server{ID: sid(n), Address: string('a' + rune(n)), Up: true, Registered: true, Ready: true}
}

func voter(n byte) raftServer {
	return raftServer{ID: sid(n), Address: string('a' + rune(n)), Voter: true}
}
func spareOf(n byte) raftServer { return raftServer{ID: sid(n), Address: string('a' + rune(n))} }

// An odd number of voters, at most five; one that is dead, has ended or is about to is replaced where a spare exists.
func TestPlanChange(t *testing.T) {
	failed := func(n byte) Server { return Server{ID: sid(n), Address: "x", Gone: time.Minute} }
	at := func(n byte, address string) Server {
		return Server{ID: sid(n), Address: address, Up: true, Registered: true}
	}
	three := []raftServer{voter(1), voter(2), voter(3)}
	for name, c := range map[string]struct {
		servers []raftServer
		known   []Server
		want    change
	}{
		"alone":               {[]raftServer{voter(1)}, []Server{up(1)}, change{}},
		"a new server enters": {[]raftServer{voter(1)}, []Server{up(1), up(2)}, change{addNonvoter, sid(2), "c"}},
		"a stranger does not": {
			[]raftServer{voter(1)}, []Server{up(1), {ID: sid(2), Address: "c", Up: true}}, change{},
		},
		"a stranger replaces no server": {
			[]raftServer{voter(1), voter(2), voter(3)},
			[]Server{up(1), up(2), up(3), {ID: sid(2), Address: "evil", Up: true}},
			change{},
		},
		"nor a dead one's": {
			[]raftServer{voter(1), voter(2), voter(3)},
			[]Server{up(1), {ID: sid(2), Address: "evil", Up: true}, up(3)},
			change{},
		},
		"a wiped disk frees its address": {
			three,
			[]Server{up(1), failed(2), up(3), at(9, "c")},
			change{addVoter, sid(2), nowhereOf(sid(2))},
		},
		"and then enters": {
			[]raftServer{voter(1), {sid(2), nowhereOf(sid(2)), true}, voter(3)},
			[]Server{up(1), failed(2), up(3), at(9, "c")},
			change{addNonvoter, sid(9), "c"},
		},
		"nobody takes the leader's": {
			[]raftServer{voter(1)},
			[]Server{up(1), {ID: sid(9), Address: "b", Up: true, Registered: true}},
			change{},
		},
		"one that moved gives it up": {
			three,
			[]Server{up(1), at(2, "d"), at(3, "c")},
			change{addVoter, sid(3), nowhereOf(sid(3))},
		},
		"the leader moves too": {[]raftServer{{sid(1), "old", true}}, []Server{up(1)}, change{addVoter, sid(1), "b"}},
		"nor that of one who is there": {
			[]raftServer{voter(1), voter(2), voter(3)},
			[]Server{up(1), up(2), up(3), {ID: sid(9), Address: "c", Up: true, Registered: true}},
			change{},
		},
		"nor by its name": {
			[]raftServer{voter(1), voter(2), voter(3)},
			[]Server{up(1), up(2), up(3), {ID: sid(2), Address: "evil", Up: true, Registered: true}},
			change{},
		},
		"two stay at one voter": {[]raftServer{voter(1), spareOf(2)}, []Server{up(1), up(2)}, change{}},
		"three become voters, first": {
			[]raftServer{voter(1), spareOf(2), spareOf(3)},
			[]Server{up(1), up(2), up(3)},
			change{addVoter, sid(2), "c"},
		},
		"three become voters, second": {
			[]raftServer{voter(1), voter(2), spareOf(3)},
			[]Server{up(1), up(2), up(3)},
			change{addVoter, sid(3), "d"},
		},
		"four stay at three": {
			[]raftServer{voter(1), voter(2), voter(3), spareOf(4)},
			[]Server{up(1), up(2), up(3), up(4)},
			change{},
		},
		"not ready: no vote": {
			[]raftServer{voter(1), voter(2), spareOf(3)},
			[]Server{up(1), up(2), {ID: sid(3), Address: "d", Up: true}},
			change{demoteVoter, sid(2), ""},
		},
		"dead, without a spare": {
			[]raftServer{voter(1), voter(2), voter(3)},
			[]Server{up(1), failed(2), up(3)},
			change{},
		},
		"failed for a moment": {
			[]raftServer{voter(1), voter(2), voter(3), spareOf(4)},
			[]Server{up(1), {ID: sid(2), Gone: time.Second}, up(3), up(4)},
			change{},
		},
		"never more than five": {
			[]raftServer{voter(1), voter(2), voter(3), voter(4), voter(5), spareOf(6), spareOf(7)},
			[]Server{up(1), up(2), up(3), up(4), up(5), up(6), up(7)},
			change{},
		},
		"a pair goes back to one": {
			[]raftServer{voter(1), voter(2)},
			[]Server{up(1), up(2)},
			change{demoteVoter, sid(2), ""},
		},
		"a pair with one away stays": {[]raftServer{voter(1), voter(2)}, []Server{up(1), failed(2)}, change{}},
		"a voter at another address": {
			[]raftServer{voter(1), {sid(2), "old", true}, voter(3)},
			[]Server{up(1), up(2), up(3)},
			change{addVoter, sid(2), "c"},
		},
		"a spare at another address": {
			[]raftServer{voter(1), {sid(2), "old", false}},
			[]Server{up(1), up(2)},
			change{addNonvoter, sid(2), "c"},
		},
		"unknown to membership: it stays": {
			[]raftServer{voter(1), voter(2), voter(3), spareOf(4)},
			[]Server{up(1), up(3), up(4)},
			change{},
		},
	} {
		t.Run(name, func(t *testing.T) {
			assert.Equal(t, c.want, planChange(c.servers, c.known, sid(1), 10*time.Second))
		})
	}
}

// cast reads servers as "1 2:ending 3:left=2m | 4": those before the bar vote, those after it are spares. Who is not
// said to be anything else is up and ready.
func cast(t *testing.T, text string) (servers []raftServer, known []Server) {
	t.Helper()
	votes := true
	for _, word := range strings.Fields(text) {
		if word == "|" {
			votes = false
			continue
		}
		id, state, _ := strings.Cut(word, ":")
		what, gone, _ := strings.Cut(state, "=")
		s := up(id[0] - '0')
		s.Ending, s.Left = what == "ending", what == "left"
		if s.Left || what == "failed" {
			s.Up, s.Ready = false, false
			var err error
			s.Gone, err = time.ParseDuration(gone)
			require.NoError(t, err)
		}
		known = append(known, s)
		servers = append(servers, raftServer{ID: s.ID, Address: s.Address, Voter: votes})
	}
	return servers, known
}

// Who ends, has ended or is dead yields its vote to a ready spare, which votes first where there is room; 1 leads.
func TestPlanSuccession(t *testing.T) {
	for _, c := range []struct {
		name, servers string
		op            changeOp
		id            byte
	}{
		{"dead, with a spare", "1 2:failed=1m 3 | 4", addVoter, 4},
		{"then the dead one goes", "1 2:failed=1m 3 4", demoteVoter, 2},
		{"failed for a moment", "1 2:failed=1s 3 | 4", noChange, 0},
		{"a spare that ends is none", "1 2:failed=1m 3 | 4:ending", noChange, 0},
		{"ended, with a spare", "1 2:left=0s 3 | 4", addVoter, 4},
		{"ended, without a spare", "1 2:left=1h 3", noChange, 0},
		{"ends, with a spare", "1 2:ending 3 | 4", addVoter, 4},
		{"ends, and the spare votes", "1 2:ending 3 4", demoteVoter, 2},
		{"ends, without a spare", "1 2:ending 3", noChange, 0},
		{"the leader ends", "1:ending 2 3 | 4", addVoter, 4},
		{"and leaves the rest to the next one", "1:ending 2 3 4", noChange, 0},
		{"the only voter ends", "1:ending | 2", addVoter, 2},
		{"one of five ends", "1 2 3:ending 4 5 | 6", demoteVoter, 3},
		{"the dead go first", "1 2:ending 3:failed=1s 4 5 | 6", demoteVoter, 3},
		{"two of five are gone for a moment", "1 2:left=20s 3:left=2m 4 5", noChange, 0},
		{"two of five are gone for long", "1 2:left=2m 3:left=1h 4 5", demoteVoter, 3},
		{"then the second", "1 2:left=2m 4 5 | 3:left=5m", demoteVoter, 2},
		{"three stay three", "1 2:left=1h 3:left=1h", noChange, 0},
		{"a spare that is gone for long", "1 | 2:left=1h", removeServer, 2},
		{"a spare that restarts", "1 | 2:left=1m", noChange, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			servers, known := cast(t, c.servers)
			got := planChange(servers, known, sid(1), 10*time.Second)
			assert.Equal(t, c.op, got.Op, "%s", got.Op)
			if c.op != noChange {
				assert.Equal(t, sid(c.id), got.ID)
			}
		})
	}
}

func TestCutOffVoterYieldsToASpare(t *testing.T) {
	servers, known := cast(t, "1 2 3 | 4")
	known[1].CutOff = time.Second
	require.Equal(t, change{}, planChange(servers, known, sid(1), time.Second))
	known[1].CutOff++
	require.Equal(t, change{addVoter, sid(4), servers[3].Address}, planChange(servers, known, sid(1), time.Second))
	servers[3].Voter = true
	require.Equal(t, change{Op: demoteVoter, ID: sid(2)}, planChange(servers, known, sid(1), time.Second))
	servers[1].Voter = false
	require.Equal(t, change{}, planChange(servers, known, sid(1), time.Second))
}

func (s raftServer) withVote(v bool) raftServer { s.Voter = v; return s }

// From any start, with membership standing still, the changes end; each is one step;
// the leader keeps its vote; the end is odd where spares allow, and at most five.
func TestPlanChangeSettles(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := byte(rapid.IntRange(1, 9).Draw(t, "servers"))
		var known []Server
		servers := []raftServer{voter(1)}
		known = append(known, up(1))
		for i := byte(2); i <= n; i++ {
			s := up(i)
			s.Up = rapid.Bool().Draw(t, "up")
			s.Ready = rapid.Bool().Draw(t, "ready")
			if !s.Up {
				s.Left = rapid.Bool().Draw(t, "left")
				s.Gone = rapid.SampledFrom([]time.Duration{time.Second, time.Minute}).Draw(t, "gone")
			}
			known = append(known, s)
			switch rapid.IntRange(0, 2).Draw(t, "role") {
			case 1:
				servers = append(servers, spareOf(i))
			case 2:
				servers = append(servers, voter(i))
			}
		}
		voters := func() (all, alive int) {
			for _, s := range servers {
				if s.Voter {
					all++
					if known[s.ID[0]-1].Up {
						alive++
					}
				}
			}
			return
		}
		start, _ := voters()
		for step := 0; ; step++ {
			if step > 40 {
				t.Fatalf("does not settle: %v", servers)
			}
			c := planChange(servers, known, sid(1), 10*time.Second)
			if c.Op == noChange {
				break
			}
			_, aliveBefore := voters()
			at := -1
			for i, s := range servers {
				if s.ID == c.ID {
					at = i
				}
			}
			switch c.Op {
			case addNonvoter:
				if at >= 0 {
					t.Fatalf("%v is in the configuration already", c.ID)
				}
				servers = append(servers, raftServer{c.ID, c.Address, false})
			case addVoter:
				servers[at] = servers[at].withVote(true)
			case demoteVoter:
				if c.ID == sid(1) {
					t.Fatal("the leader loses its vote")
				}
				servers[at] = servers[at].withVote(false)
			}
			all, alive := voters()
			if c.Op == addVoter && all > MaxVoters {
				t.Fatalf("%d voters", all)
			}
			if aliveBefore*2 > start && alive*2 <= all {
				t.Fatalf("the change %v leaves %d of %d voters alive: no quorum", c, alive, all)
			}
		}
		all, alive := voters()
		if all == alive && all <= MaxVoters && all%2 == 0 {
			t.Fatalf("settled at %d voters, all alive: %v", all, servers)
		}
	})
}
