package strategy

import (
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/cli/command"
)

// A simulation keeps so many entries of a strategy's log, and prints so many of them without --log.
const keptLogEntries, shownLogEntries = 100_000, 20

// logEntry is a line that a strategy has logged in each of some consecutive rounds.
type logEntry struct {
	From    int    `json:"from"`
	To      int    `json:"to"`
	Op      string `json:"op"`
	Level   string `json:"level"`
	Message string `json:"message"`
}

// callLog follows the calls of a simulation.
type callLog struct {
	Log   []logEntry `json:"log,omitempty"`
	Saved []string   `json:"saved,omitempty"` // the files of --save-round

	all       bool  // print the whole log
	save      []int // the rounds whose inputs are wanted
	round     int   // the present one
	inputs    [][]byte
	outOfFuel []byte           // the input of the first call that ended so
	latest    map[logEntry]int // the index of each line's last entry, without its rounds
}

func (c *callLog) observe(rec *host.Record) {
	if rec.Verdict == host.VerdictFuel && c.outOfFuel == nil {
		c.outOfFuel = rec.Input
	}
	if slices.Contains(c.save, c.round) {
		stem := fmt.Sprintf("round-%d-%s", c.round, rec.Op)
		name := stem + ".cbor"
		for k := 2; slices.Contains(c.Saved, name); k++ {
			name = fmt.Sprintf("%s-%d.cbor", stem, k)
		}
		c.Saved, c.inputs = append(c.Saved, name), append(c.inputs, rec.Input)
	}
	for _, l := range rec.Log {
		e := logEntry{Op: rec.Op.String(), Level: l.Level.String(), Message: l.Message}
		k, seen := c.latest[e]
		switch {
		case seen && c.Log[k].To >= c.round-1:
			c.Log[k].To = c.round
		case len(c.Log) < keptLogEntries:
			c.latest[e] = len(c.Log)
			e.From, e.To = c.round, c.round
			c.Log = append(c.Log, e)
		}
	}
}

// writeInputs saves the inputs that were asked for. rounds is how many have been played.
func (c *callLog) writeInputs(rounds int) error {
	for _, round := range c.save {
		prefix := fmt.Sprintf("round-%d-", round)
		if !slices.ContainsFunc(c.Saved, func(name string) bool { return strings.HasPrefix(name, prefix) }) {
			return command.UsageError(fmt.Errorf("--save-round %d: the strategy was not called in that round", round),
				fmt.Sprintf("name another of the rounds 1 to %d", rounds))
		}
	}
	for k, name := range c.Saved {
		if err := writeFile("save-round", name, c.inputs[k]); err != nil {
			return err
		}
	}
	return nil
}

func (c *callLog) printLog(b *strings.Builder) {
	shown := c.Log
	if !c.all {
		shown = shown[max(len(shown)-shownLogEntries, 0):]
	}
	if len(shown) < len(c.Log) {
		fmt.Fprintf(b, "\nthe strategy logged %d lines, which --log shows; the last ones are\n", len(c.Log))
	} else if len(shown) > 0 {
		b.WriteString("\nthe strategy logged\n")
	}
	for _, e := range shown {
		rounds := fmt.Sprint("round ", e.From)
		if e.To > e.From {
			rounds = fmt.Sprintf("rounds %d to %d", e.From, e.To)
		}
		fmt.Fprintf(b, "  %s, %s: %s %s\n", rounds, e.Op, e.Level, printable(e.Message))
	}
	if len(c.Log) == keptLogEntries {
		fmt.Fprintf(b, "  only the first %d lines are kept\n", keptLogEntries)
	}
	if len(c.Saved) > 0 {
		fmt.Fprintf(b, "\nsaved for --input of drover strategy run and profile: %s\n", strings.Join(c.Saved, ", "))
	}
}
