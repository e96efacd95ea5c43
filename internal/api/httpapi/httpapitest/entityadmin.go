package httpapitest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/api/entityadmin"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// OddID is the id of a stuck entity that neither JSON nor a command line can carry as it is.
const OddID = "-a/b c\n\x00\xff"

// EntityAdmin serves the entities. Every entity has the same stuck Send, number 7, whose skip completes at once,
// and the same alarm. The list has OddID, "ada", and "down", which does not reply; nor does node c. The entity
// "broken" cannot be read, "plain" is not durable, and "busy" has a backlog. Requests that change something are noted
// in Calls.
func (n *Node) EntityAdmin() entityadmin.Admin {
	return entityadmin.Admin{Cluster: adminCluster{n}, Lists: n}
}

type adminCluster struct{ n *Node }

func (c adminCluster) Ask(_ context.Context, to entityadmin.Key, payload []byte) ([]byte, error) {
	var r keeper.Request
	if err := errors.Join(c.n.Err, json.Unmarshal(payload[1:], &r)); err != nil {
		return nil, err
	}
	switch {
	case !slices.Contains(c.n.types(), to.Type):
		return nil, fmt.Errorf("%w: %s", sharding.ErrNoType, to.Type)
	case to.ID == "plain":
		return nil, sharding.ErrBadMessage
	case to.ID == "down":
		return nil, context.DeadlineExceeded
	case r.Work != 0 && r.Work != 7 && r.Work != 8:
		return nil, &sharding.EntityError{Code: keeper.CodeNoWork, Text: fmt.Sprint("the entity has no work ", r.Work)}
	case r.Op != keeper.Inspect && r.Op != keeper.Stuck:
		_ = c.n.note("%s %s %q %d %t", r.Op, to.Type, to.ID, r.Work, r.Force) // Err is nil
	}
	b, err := json.Marshal(reportAfter(r, to.ID))
	return append([]byte{byte(sharding.FormatJSON)}, b...), err
}

func reportAfter(r keeper.Request, id string) keeper.Report {
	at := time.Date(2026, time.March, 1, 12, 0, 0, 0, time.UTC)
	send := keeper.Work{
		Number: 7, Kind: "send", Name: "credit", To: "counter/bob", Message: "100", Status: "parked",
		Due: at.Add(time.Minute), Tries: 4, Since: at, Error: "first line\n\tsecond \x1b[2Jline",
	}
	alarm := keeper.Work{Number: 8, Kind: "alarm", Name: "close", Status: "waiting", Due: at.Add(time.Hour)}
	report := keeper.Report{
		Kind: "counter", Exists: true, State: json.RawMessage("41"), StateBytes: 2,
		Open: 2, Stuck: 1, Work: []keeper.Work{send, alarm}, LastError: send.Error,
	}
	if id == "broken" {
		report.State, report.StateText, report.Unreadable = nil, `"x"`, "a text is not a number"
	}
	if id == "popular" {
		report.Senders = &keeper.Senders{Count: 10_000, Bytes: 400 << 10, More: true}
	}
	switch r.Op {
	case keeper.Stuck:
		report.Work = report.Work[:1]
	case keeper.Skip:
		report.Open, report.Stuck, report.Work, report.LastError = 1, 0, report.Work[1:], ""
	case keeper.ResetClock:
		ahead := at.AddDate(0, 0, 30)
		reset := keeper.ResetAlarm{Name: "close", From: ahead.Add(time.Hour), To: ahead.Add(time.Hour)}
		if r.Alarms == keeper.ShiftAlarms {
			reset.To = at.Add(time.Hour)
		}
		report.Clock = &keeper.ClockReset{From: ahead, To: at, Alarms: []keeper.ResetAlarm{reset}}
	case keeper.Delete:
		report = keeper.Report{Kind: report.Kind, Work: []keeper.Work{}}
	}
	return report
}

func (c adminCluster) Joined() bool { return !c.n.NotReady }

func (adminCluster) Hosts(sharding.TypeName) ([]sharding.Member, map[sharding.NodeID]int) {
	return []sharding.Member{{Node: "a"}, {Node: "c"}}, nil
}

func (c adminCluster) Summary(_ context.Context, m sharding.Member, q entityadmin.Query) (entityadmin.Summary, error) {
	if m.Node == "c" {
		return entityadmin.Summary{}, context.DeadlineExceeded
	}
	return entityadmin.Summarize(c, q), nil
}

func (adminCluster) Mailbox(_ context.Context, k entityadmin.Key) (m entityadmin.Mailbox, _ error) {
	if k.ID == "busy" {
		m = entityadmin.Mailbox{Backlog: 833, Turn: time.Minute}
	}
	return m, nil
}

func (adminCluster) StuckWork(sharding.TypeName) (work, entities int) { return 3, 3 }

func (adminCluster) StuckEntities(_ sharding.TypeName, after string, limit int) []string {
	ids := slices.DeleteFunc([]string{OddID, "ada", "down"}, func(id string) bool { return id <= after })
	return ids[:min(len(ids), limit)]
}
