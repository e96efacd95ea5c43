package region

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The scripts: one story a file, prose first. Regions are of one shard, so that every entity is in shard 0. Times are
// ms, members letters.

func TestRegionScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/region", func(t *testing.T, path string) {
		s := &regionScript{}
		datadriven.RunTest(t, path, s.run)
	})
}

// args reads the arguments of one line of a script. What is not there is zero.
type args struct {
	t *testing.T
	d *datadriven.TestData
}

func (a args) str(key string) string {
	for _, arg := range a.d.CmdArgs {
		if arg.Key == key && len(arg.Vals) > 0 {
			return arg.Vals[0]
		}
	}
	return ""
}

func (a args) list(key string) []string {
	for _, arg := range a.d.CmdArgs {
		if arg.Key == key {
			return arg.Vals
		}
	}
	return nil
}

func (a args) has(key string) bool {
	return slices.ContainsFunc(a.d.CmdArgs, func(arg datadriven.CmdArg) bool { return arg.Key == key })
}

func (a args) num(key string) uint64 {
	v := a.str(key)
	if v == "" {
		return 0
	}
	n, err := strconv.ParseUint(v, 10, 64)
	if err != nil {
		a.d.Fatalf(a.t, "%s: %v", key, err)
	}
	return n
}

func (a args) member(key string) sharding.Member {
	if v := a.str(key); v != "" {
		return member(v)
	}
	return sharding.Member{}
}

func (a args) span() (from, to uint64) {
	if v := a.str("range"); v != "" {
		if _, err := fmt.Sscanf(v, "%d-%d", &from, &to); err != nil {
			a.d.Fatalf(a.t, "range %q: %v", v, err)
		}
	}
	return from, to
}

func (a args) record() protocol.ShardRecord {
	r := protocol.ShardRecord{
		Owner:   a.member("owner"),
		Epoch:   sharding.Epoch(a.num("epoch")),
		Granted: a.num("granted"),
		Source:  a.member("source"),
		Chain:   sharding.Epoch(a.num("chain")),
	}
	if !r.Owner.IsZero() {
		r.State = protocol.Homed
	}
	switch a.str("state") {
	case "moving":
		r.State = protocol.Moving
	case "fenced":
		r.State = protocol.Fenced
	case "waiting":
		r.State = protocol.Waiting
	}
	return r
}

func ms(n uint64) sharding.Instant { return sharding.Instant(time.Duration(n) * time.Millisecond) }

// payload makes a payload of size bytes.
func (a args) payload() []byte { return make([]byte, a.num("size")) }

type regionScript struct {
	r   *Region
	now sharding.Instant
}

func (s *regionScript) run(t *testing.T, d *datadriven.TestData) string {
	a := args{t, d}
	if a.has("t") {
		s.now = ms(a.num("t"))
	}
	var ev Event
	switch d.Cmd {
	case "new":
		s.r = New(Config{Self: a.member("self"), Type: "t", NumShards: 1, Hosts: !a.has("proxy"),
			Budget: NewBudget(int(a.num("messages")), int(a.num("bytes")))})
		for _, m := range "abcdefg" { // the map has them; x, y and z are strangers
			s.r.Step(0, session.MemberCame{Member: member(string(m))})
		}
		s.now = ms(1000)
		return "ok\n"
	case "map":
		ev = session.MapChanged{
			Revision: sharding.Revision{Index: a.num("rev")},
			Full:     a.has("full"),
			Records:  []protocol.ShardRecord{a.record()},
		}
	case "map-without":
		ev = session.MapChanged{Revision: sharding.Revision{Index: a.num("rev")}, Full: true}
	case "home":
		ev = session.Ordered{Directive: &protocol.ShardHome{Type: "t", Shard: a.record()}}
	case "start":
		m := &protocol.StartShard{Type: "t", Shard: a.record(), Handed: a.has("handed")}
		for _, v := range a.list("senders") {
			name, seq, _ := strings.Cut(v, ":")
			n, err := strconv.ParseUint(seq, 10, 64)
			if err != nil {
				d.Fatalf(t, "senders: %v", err)
			}
			m.Senders = append(m.Senders, protocol.SenderSeq{Sender: member(name), Seq: n})
		}
		ev = session.Ordered{Directive: m}
	case "handoff":
		ev = session.Ordered{Directive: &protocol.HandOff{Type: "t", Epoch: sharding.Epoch(a.num("epoch"))}}
	case "kill":
		ev = session.Ordered{Directive: &protocol.KillShard{Type: "t", Epoch: sharding.Epoch(a.num("epoch"))}}
	case "covered":
		ev = session.Covered{Revision: sharding.Revision{Index: a.num("rev")}, Until: ms(a.num("until"))}
	case "submit":
		m := Submitted{Entity: a.str("to"), Ask: a.num("ask"), Deadline: ms(a.num("deadline")), Payload: a.payload()}
		if m.Ask > 0 {
			m.Mode = protocol.Ask
		}
		ev = m
	case "arrive":
		m := &protocol.Deliver{
			Type:     "t",
			Shard:    sharding.ShardID(a.num("shard")),
			Entity:   a.str("to"),
			Seq:      a.num("seq"),
			Ask:      a.num("ask"),
			Epoch:    sharding.Epoch(a.num("epoch")),
			Origin:   sharding.Epoch(a.num("origin")),
			Sender:   a.member("from"),
			Hops:     uint8(a.num("hops")),
			Deadline: int64(a.num("deadline")),
			Payload:  a.payload(),
		}
		if a.has("sender") {
			m.Sender = a.member("sender")
		}
		if m.Ask > 0 {
			m.Mode = protocol.Ask
		}
		ev = Arrived{a.member("from"), m}
	case "sender-moved":
		from, to := a.span()
		ev = SenderMovedArrived{
			a.member("from"),
			protocol.SenderMoved{Type: "t", Epoch: sharding.Epoch(a.num("epoch")), From: from, Seq: to},
		}
	case "sender-done":
		from, to := a.span()
		ev = SenderDoneArrived{a.member("from"), protocol.SenderDone{
			Type:      "t",
			Epoch:     sharding.Epoch(a.num("epoch")),
			Sender:    a.member("sender"),
			From:      from,
			Seq:       to,
			Confirmed: new(confirmed),
		}}
	case "closed":
		ev = PeerClosed{a.member("peer")}
	case "down":
		ev = PeerDown{a.member("peer")}
	case "up":
		ev = PeerUp{a.member("peer")}
	case "came":
		ev = session.MemberCame{Member: a.member("peer")}
	case "gone":
		ev = session.MemberGone{Member: a.member("peer")}
	case "stopped":
		ev = ShardStopped{Epoch: sharding.Epoch(a.num("epoch"))}
	case "effect":
		ev = EffectReady{Epoch: sharding.Epoch(a.num("epoch")), To: a.member("to"), Reply: protocol.Reply{
			Ask:     a.num("ask"),
			Payload: a.payload(),
		}}
	case "want":
		ev = HomeWanted{}
	case "leader":
		ev = session.LeaderReached{}
	case "stop":
		ev = session.RegionStopped{}
	case "tick":
		ev = Ticked{}
	case "state":
		n, b := s.r.Buffered()
		return fmt.Sprintf("owned %s, buffered %d (%d bytes), stats %+v\n", gens(s.r.Owned()), n, b, s.r.Stats())
	default:
		d.Fatalf(t, "unknown command %q", d.Cmd)
	}
	return show(s.r.Step(s.now, ev))
}

func name(m sharding.Member) string {
	if m.IsZero() {
		return "none"
	}
	return string(m.Node)
}

func gens(g []protocol.ShardEpoch) string {
	var s []string
	for _, e := range g {
		s = append(s, fmt.Sprintf("%d@%d", e.Shard, e.Epoch))
	}
	return "[" + strings.Join(s, " ") + "]"
}

func since(t sharding.Instant) string { return time.Duration(t).String() }

func message(m protocol.Message) string {
	switch m := m.(type) {
	case *protocol.Deliver:
		s := fmt.Sprintf("%s %s#%d", m.Entity, name(m.Sender), m.Seq)
		if m.Mode == protocol.Ask {
			s += fmt.Sprintf(" ask %d", m.Ask)
		}
		if m.Hops > 0 {
			s += fmt.Sprintf(" hops %d sent under %d", m.Hops, m.SentUnder())
		}
		if m.Deadline > 0 {
			s += fmt.Sprintf(" within %dms", m.Deadline)
		}
		return s + fmt.Sprintf(" epoch %d", m.Epoch)
	case *protocol.Reply:
		return fmt.Sprintf("Reply ask %d %v %q", m.Ask, m.Status, m.Payload)
	case *protocol.SenderMoved:
		return fmt.Sprintf("SenderMoved %d-%d epoch %d", m.From, m.Seq, m.Epoch)
	case *protocol.SenderDone:
		return fmt.Sprintf("SenderDone %s %d-%d epoch %d", name(m.Sender), m.From, m.Seq, m.Epoch)
	case *protocol.Stopping:
		return fmt.Sprintf("Stopping %v drain %v", m.Types, m.Drain)
	case *protocol.GetShardHome:
		return fmt.Sprintf("GetShardHome %v", m.Shards)
	case *protocol.HandOffComplete:
		s := fmt.Sprintf("HandOffComplete %d@%d", m.Shard, m.Epoch)
		for _, n := range m.Senders {
			s += fmt.Sprintf(" %s:%d", name(n.Sender), n.Seq)
		}
		return s
	case *protocol.HandOffRefused:
		return fmt.Sprintf("HandOffRefused asked %d, owner %s at %d", m.Asked, name(m.Owner), m.Epoch)
	case *protocol.ShardsStopped:
		return "ShardsStopped " + gens(m.Shards)
	case *protocol.ShardStarted:
		return "ShardStarted " + gens(m.Shards)
	}
	return fmt.Sprintf("%T", m)
}

func show(commands []Command) string {
	if len(commands) == 0 {
		return "nothing\n"
	}
	var b strings.Builder
	for _, c := range commands {
		switch c := c.(type) {
		case *Transmit:
			fmt.Fprintf(&b, "to %s: %s\n", name(c.To), message(c.Message))
		case Reach:
			fmt.Fprintf(&b, "reach %s\n", name(c.To))
		case *DeliverLocal:
			fmt.Fprintf(&b, "deliver at %d@%d: %s\n", c.Shard, c.Epoch, message(c.Deliver))
		case StartLocal:
			fmt.Fprintf(&b, "start %d@%d\n", c.Shard, c.Epoch)
		case ExtendLocal:
			fmt.Fprintf(&b, "extend %s until %s\n", gens(c.Shards), since(c.Until))
		case SuspendLocal:
			fmt.Fprintf(&b, "suspend %s\n", gens(c.Shards))
		case StopLocal:
			fmt.Fprintf(&b, "stop %d@%d\n", c.Shard, c.Epoch)
		case KillLocal:
			fmt.Fprintf(&b, "kill %d@%d\n", c.Shard, c.Epoch)
		case ReplyLocal:
			fmt.Fprintf(&b, "reply: %s\n", message(&c.Reply))
		case DeadLetter:
			fmt.Fprintf(&b, "dead letter (%s): %s\n", c.Reason, message(c.Deliver))
		case DropClaim:
			fmt.Fprintf(&b, "drop claim of %s about %s\n", name(c.From), name(c.Sender))
		case ToCoordinator:
			fmt.Fprintf(&b, "coordinator: %s\n", message(c.Message))
		case RenewNow:
			b.WriteString("renew now\n")
		case OwnedChanged:
			fmt.Fprintf(&b, "owned %s\n", gens(c.Shards))
		default:
			fmt.Fprintf(&b, "%T\n", c)
		}
	}
	return b.String()
}
