package strategy

import (
	"fmt"
	"strings"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/pluginapi"
)

type decidedStandbyMove struct {
	Shard uint32 `json:"shard"`
	From  string `json:"from"`
	To    string `json:"to"`
}

// decideStandbyMoves is nil where the plan leaves the balancing of standbys to the host.
func decideStandbyMoves(snap *pluginapi.Snapshot, plan pluginapi.Plan) *[]decidedStandbyMove {
	if plan.Standbys == nil {
		return nil
	}
	moves := make([]decidedStandbyMove, len(plan.Standbys))
	for i, m := range plan.Standbys {
		moves[i] = decidedStandbyMove{m.Shard, snap.Nodes[m.From].Name, snap.Nodes[m.To].Name}
	}
	return &moves
}

// standbyFinding has the standby moves, or placements, that only one side of a backtest has.
type standbyFinding struct {
	Recorded  []lab.Move `json:"recorded"`
	Candidate []lab.Move `json:"candidate"`
}

func (f *standbyFinding) print(b *strings.Builder, name string) {
	for i, moves := range [2][]lab.Move{f.Recorded, f.Candidate} {
		who := [2]string{"the recording", name}[i]
		for _, m := range moves[:min(len(moves), mostShards)] {
			from := ""
			if m.From != "" {
				from = " on " + client.Printable(m.From)
			}
			fmt.Fprintf(b, "  standby of shard %d%s: only %s moves it to %s\n", m.Shard, from, who,
				client.Printable(m.To))
		}
		if n := len(moves) - mostShards; n > 0 {
			fmt.Fprintf(b, "  and %s more\n", command.Counted(n, "standby"))
		}
	}
}

// standbyDifferenceText lists the standbys that only the active strategy, or only the shadow, would move or place.
func standbyDifferenceText(b *strings.Builder, d *spec.StandbyDifferenceView) {
	more := 0
	// The writer is memory, and cannot fail.
	_ = command.Table(b, func(write func(...string)) {
		write("STANDBY OF", "FROM", "TO", "ONLY BY")
		for i, moves := range [2][]spec.MoveView{d.Active, d.Shadow} {
			who, shown := [2]string{"active", "shadow"}[i], moves[:min(len(moves), mostRows/2)]
			more += len(moves) - len(shown)
			for _, m := range shown {
				write(fmt.Sprint(m.Shard), command.OrDash(string(m.From)), string(m.To), who)
			}
		}
	})
	if more > 0 {
		fmt.Fprintf(b, "and %d more; --json has up to 1 000 standbys of each\n", more)
	}
}
