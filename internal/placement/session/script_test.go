package session

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The scripts: one story a file, prose first. Times are ms, members letters.

func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		s := &script{}
		datadriven.RunTest(t, path, s.run)
	})
}

func member(n string) sharding.Member {
	m := sharding.Member{Node: sharding.NodeID(n)}
	m.Incarnation[0] = n[0]
	return m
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
	return r
}

func ms(n uint64) sharding.Instant { return sharding.Instant(time.Duration(n) * time.Millisecond) }

type script struct {
	s   *Session
	now sharding.Instant
}

func cluster(name string) (c sharding.Incarnation) {
	copy(c[:], name)
	return c
}

func (s *script) run(t *testing.T, d *datadriven.TestData) string {
	a := args{t, d}
	if a.has("t") {
		s.now = ms(a.num("t"))
	}
	term := a.num("term")
	var m protocol.Directive
	var ev Event
	switch d.Cmd {
	case "new":
		s.s = New(Config{Self: a.member("self"), Regions: []protocol.RegionInfo{
			{Type: "t", NumShards: 4, Hosts: true},
		}, ClusterID: cluster(a.str("cluster"))})
		s.now = ms(1000)
		return "ok\n"
	case "leading":
		m = &protocol.Leading{Term: term, Active: protocol.Version}
	case "ack":
		ack := &protocol.RegisterAck{Term: term, ClusterID: cluster(a.str("cluster")), LeaseTTL: int64(a.num("ttl")),
			Start: a.num("start")}
		if code := a.str("refused"); code != "" {
			ack.Refused = []protocol.Refusal{{Type: "t", Code: code}}
		}
		m = ack
	case "lease":
		m = &protocol.LeaseAck{Term: term, Seq: a.num("seq"), SentAt: ms(a.num("sent")), Revision: sharding.Revision{
			Term:  term,
			Index: a.num("rev"),
		}, TTL: int64(a.num("ttl")), Active: protocol.Version}
	case "map":
		u := &protocol.ShardMapUpdate{
			Term: term,
			From: sharding.Revision{Index: a.num("since")},
			To:   sharding.Revision{Term: term, Index: a.num("rev")},
			Full: a.has("full"),
		}
		if a.has("owner") || a.has("epoch") {
			r := a.record()
			r.Shard = sharding.ShardID(a.num("shard"))
			u.Types = []protocol.TypeDelta{{Type: "t", NumShards: 4, Shards: []protocol.ShardRecord{r}}}
		}
		for _, v := range a.list("members") {
			u.Members = append(u.Members, protocol.MemberRecord{Member: member(v)})
		}
		for _, v := range a.list("gone") {
			u.Gone = append(u.Gone, member(v))
		}
		m = u
	case "handoff":
		m = &protocol.HandOff{Term: term, Type: "t", Epoch: sharding.Epoch(a.num("epoch"))}
	case "kill":
		m = &protocol.KillShard{Term: term, Type: "t", Epoch: sharding.Epoch(a.num("epoch"))}
	case "home":
		m = &protocol.ShardHome{Term: term, Type: "t", Shard: a.record()}
	case "start":
		m = &protocol.StartShard{Term: term, Type: "t", Shard: a.record()}
	case "hint":
		ev = LeaderHinted{Leader: a.member("leader"), Term: term}
	case "membership":
		ev = MembershipChanged{}
	case "load":
		cpu := a.num("cpu")
		ev = LoadMeasured{protocol.NodeLoad{CPU: &cpu}}
	case "count":
		ev = StoreCounted{protocol.StoreCount{Start: a.num("start"), Records: a.num("records")}}
	case "owned":
		o := OwnedReported{}
		if e := a.num("epoch"); e > 0 {
			o.Owned = []protocol.TypeShards{{Type: "t", Shards: []protocol.ShardEpoch{{Epoch: sharding.Epoch(e)}}}}
		}
		ev = o
	case "renew":
		ev = RenewRequested{}
	case "stop":
		ev = StopRequested{Drain: a.has("drain")}
	case "tick":
		ev = Ticked{}
	case "state":
		leader, term := s.s.Leader()
		var b strings.Builder
		fmt.Fprintf(
			&b,
			"leader %s in term %d, revision %s, registered %v, types %v\n",
			name(leader),
			term,
			s.s.Revision(),
			s.s.Registered(),
			s.s.Types(),
		)
		for r := range s.s.Map("t") {
			fmt.Fprintf(&b, "  shard %d of %d: %s\n", r.Shard, s.s.NumShards("t"), record(r))
		}
		for _, r := range s.s.Members() {
			fmt.Fprintf(&b, "  member %s\n", name(r.Member))
		}
		return b.String()
	default:
		d.Fatalf(t, "unknown command %q", d.Cmd)
	}
	if m != nil {
		ev = DirectiveReceived{From: a.member("from"), Coordinator: !a.has("no-coordinator"), Message: m}
	}
	return show(s.s.Step(s.now, ev))
}

func name(m sharding.Member) string {
	if m.IsZero() {
		return "none"
	}
	return string(m.Node)
}

func record(r protocol.ShardRecord) string {
	return fmt.Sprintf("%d@%d %s owner %s granted %d", r.Shard, r.Epoch, r.State, name(r.Owner), r.Granted)
}

func counted(c *protocol.StoreCount) string {
	if c == nil {
		return ""
	}
	return fmt.Sprintf(" count %d/%d", c.Start, c.Records)
}

func since(t sharding.Instant) string { return time.Duration(t).String() }

func message(m protocol.Message) string {
	switch m := m.(type) {
	case *protocol.Register:
		return fmt.Sprintf("Register applied %s owned %v", m.Applied, m.Owned) + counted(m.Count)
	case *protocol.Renew:
		s := fmt.Sprintf("Renew %d sent %s applied %s", m.Seq, since(m.SentAt), m.Applied)
		if m.Load != nil {
			s += fmt.Sprintf(" cpu %d", *m.Load.CPU)
		}
		return s + counted(m.Count)
	case *protocol.Stopping:
		return fmt.Sprintf("Stopping %v drain %v", m.Types, m.Drain) + counted(m.Count)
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
		case SendLeader:
			fmt.Fprintf(&b, "leader %s: %s\n", name(c.To), message(c.Message))
		case ToRegion:
			fmt.Fprintf(&b, "region %s: %s\n", c.Type, event(c.Event))
		case DropDirective:
			fmt.Fprintf(&b, "drop %d from %s, term %d: %s\n", c.Kind, name(c.From), c.Term, c.Reason)
		case MapAdvanced:
			fmt.Fprintf(&b, "map at %s\n", c.Revision)
		case RegionRefused:
			fmt.Fprintf(&b, "refused %s: %s\n", c.Refusal.Type, c.Refusal.Code)
		case LeaderChanged:
			fmt.Fprintf(&b, "following %s in term %d\n", name(c.Leader), c.Term)
		case Registered:
			fmt.Fprintf(
				&b, "registered with %s in term %d\n", strings.TrimRight(string(c.ClusterID[:]), "\x00"), c.Term,
			)
		case BeginStore:
			fmt.Fprintf(&b, "the store begins under %d\n", c.Start)
		case Drained:
			b.WriteString("drained\n")
		default:
			fmt.Fprintf(&b, "%T\n", c)
		}
	}
	return b.String()
}

func event(ev RegionEvent) string {
	switch ev := ev.(type) {
	case MapChanged:
		s := fmt.Sprintf("map %s full %v", ev.Revision, ev.Full)
		for _, r := range ev.Records {
			s += "; " + record(r)
		}
		return s
	case Covered:
		return fmt.Sprintf("covered to %s until %s", ev.Revision, since(ev.Until))
	case Ordered:
		return fmt.Sprintf("ordered %T", ev.Directive)
	case MemberCame:
		return "came " + name(ev.Member)
	case MemberGone:
		return "gone " + name(ev.Member)
	}
	return fmt.Sprintf("%T", ev)
}
