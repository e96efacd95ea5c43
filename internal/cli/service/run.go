package service

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/encoding/jsonscan"
	"github.com/droverhq/drover/internal/service/scenario"
)

const stepHint = `a step is {"COMMAND":MESSAGE}, ID {"COMMAND":MESSAGE} or wait DURATION`

type runFlags struct {
	id, state, now string
	version        int
	effects        bool
	asJSON         *bool
}

func newRunCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run TARGET [STEP...]",
		Short: "Run commands on a service, without a node",
		Long: `Run commands on a service, and show each reply, state and piece of follow-up work. States are kept
in memory until the program ends. Without STEP arguments, each line of stdin is a step:

  {"COMMAND":MESSAGE}      a command to the entity --id
  ID {"COMMAND":MESSAGE}   to another entity; TYPE/ID names one of a service of --with
  wait DURATION            advance the simulated clock, and run the alarms that become due

Sends and tells are delivered if their type has a service. Effects run only with --effects.

` + targetHelp + `

Exit codes: 0 done, 1 a turn was bad or has failed, 2 usage error, 3 module rejected.`,
		Example: `  drover service run cart.wasm '{"add":{"item":"tea","count":2}}' 'wait 1h' '{"items":{}}'`,
		Args: func(cmd *cobra.Command, args []string) error {
			return command.Wants("TARGET")(cmd, args[:min(len(args), 1)])
		},
	}
	flags, f := addTargetFlags(cmd), &runFlags{asJSON: command.JSONFlag(cmd)}
	flags.addWith(cmd)
	cmd.Flags().StringVar(&f.id, "id", scenario.DefaultID, "`ID` of the entity of steps that name none")
	cmd.Flags().StringVar(&f.state, "state", "", "initial state of that entity, as `JSON`")
	cmd.Flags().IntVar(&f.version, "state-version", 0, "`version` of --state (default: the service's)")
	cmd.Flags().StringVar(&f.now, "now", "", "initial `time` of the clock, in RFC 3339 (default: the real time)")
	cmd.Flags().BoolVar(&f.effects, "effects", false, "have an HTTP service perform its effects, for real")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		start, err := f.check(cmd)
		if err != nil {
			return err
		}
		return flags.use(cmd, args[0], func(ctx context.Context, t *targets) error {
			w := &scenario.World{Services: t.services, Effects: f.effects, Now: start}
			home := scenario.Address{Type: t.main, ID: f.id}
			if f.state != "" {
				version := cmp.Or(f.version, t.services[t.main].Description.Version)
				if err := w.Store(home, scenario.State{Version: version, JSON: []byte(f.state)}); err != nil {
					return err
				}
			}
			return f.play(ctx, cmd.OutOrStdout(), w, home, stepsOf(ctx, args[1:], cmd.InOrStdin()))
		})
	}
	return cmd
}

// check validates the flags, and returns the initial time.
func (f *runFlags) check(cmd *cobra.Command) (start time.Time, err error) {
	if start = time.Now(); f.now != "" {
		start, err = time.Parse(time.RFC3339, f.now)
	}
	switch usage := command.UsageOf(cmd); {
	case err != nil:
		return start, usage("--now %q: want a time such as 2030-01-01T09:00:00Z", f.now)
	case f.id == "" || !utf8.ValidString(f.id):
		return start, usage("--id must be UTF-8 and not empty")
	case f.state != "" && !json.Valid([]byte(f.state)):
		return start, usage("--state is not valid JSON")
	case f.version < 0 || f.version > 0 && f.state == "":
		return start, usage("--state-version must be at least 1, and needs --state")
	}
	return start.UTC().Truncate(time.Millisecond), nil
}

// stepsOf yields the arguments or, if there are none, the lines of stdin. It ends with ctx, even during a read.
func stepsOf(ctx context.Context, args []string, stdin io.Reader) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for _, arg := range args {
			if !yield(arg, nil) {
				return
			}
		}
		lines, scanned := bufio.NewScanner(stdin), make(chan bool, 1)
		lines.Buffer(nil, contract.MaxBody)
		for len(args) == 0 {
			go func() { scanned <- lines.Scan() }()
			select {
			case <-ctx.Done():
				return
			case more := <-scanned:
				if !more && lines.Err() != nil {
					yield("", fmt.Errorf("read stdin: %w", lines.Err()))
				}
				if !more || !yield(lines.Text(), nil) {
					return
				}
			}
		}
	}
}

func (f *runFlags) play(ctx context.Context, out io.Writer, w *scenario.World, home scenario.Address,
	steps iter.Seq2[string, error],
) error {
	failed := false
	for step, err := range steps {
		if err == nil {
			err = playStep(ctx, w, home, strings.TrimSpace(strings.TrimPrefix(step, "\uFEFF")))
		}
		for _, r := range w.Records {
			failed = failed || r.Outcome.Bad != nil || r.Outcome.Failed != nil
			if *f.asJSON {
				err = cmp.Or(err, json.NewEncoder(out).Encode(turnViewOf(r)))
			} else {
				err = cmp.Or(err, command.WriteText(out, turnText(r)))
			}
		}
		if w.Records = nil; err != nil {
			return err
		}
	}
	if failed {
		return command.ExitWith(command.ExitFailure)
	}
	return nil
}

func playStep(ctx context.Context, w *scenario.World, to scenario.Address, step string) error {
	invalid := func(err error) error { return command.UsageError(fmt.Errorf("step %.80q: %w", step, err), stepHint) }
	brace := strings.IndexByte(step, '{')
	switch length, waits := strings.CutPrefix(step, "wait "); {
	case step == "" || step[0] == '#':
		return nil
	case brace < 0 && waits:
		d, err := scenario.ParseDuration(strings.TrimSpace(length))
		if err != nil {
			return invalid(err)
		}
		return w.Wait(ctx, d)
	case brace < 0 || !utf8.ValidString(step) || !json.Valid([]byte(step[brace:])):
		return invalid(errors.New("it has no valid JSON object"))
	}
	to.ID = cmp.Or(strings.TrimSpace(step[:brace]), to.ID)
	if typ, id, ok := strings.Cut(strings.TrimSpace(step[:brace]), "/"); ok && id != "" && w.Services[typ] != nil {
		to = scenario.Address{Type: typ, ID: id}
	}
	if s := jsonscan.New([]byte(step[brace:])); s.Open() {
		if name, message := string(jsonscan.Unquote(s.Key())), s.Skip(); name != "" && !s.Next('}') {
			return w.Ask(ctx, to, name, message)
		}
	}
	return invalid(errors.New("want exactly one command"))
}

// turnView is the JSON of a turn. State is null if the entity has none afterwards.
type turnView struct {
	scenario.Address
	Turn    contract.Turn    `json:"turn"`
	Outcome contract.Outcome `json:"outcome"`
	Version int              `json:"version"`
	State   json.RawMessage  `json:"state"`
}

func turnViewOf(r *scenario.Record) turnView {
	return turnView{r.Address, r.Turn, r.Outcome, r.After.Version, r.After.JSON}
}

func turnText(r *scenario.Record) string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, "  "+format+"\n", args...) }
	o := &r.Outcome
	fmt.Fprintf(&b, "%s %s\n", r, compactJSON(r.Turn.Message))
	if o.Reply != nil {
		line("reply %s", compactJSON(o.Reply))
	} else {
		line("%s", scenario.Summary(o))
	}
	if o.Delete {
		line("delete")
	} else if !bytes.Equal(r.Before.JSON, r.After.JSON) {
		line("state %s", compactJSON(r.After.JSON))
	}
	for _, w := range o.Writes {
		if w.Value == nil {
			line("delete %s %q", w.Collection, w.Key)
		} else {
			line("set %s %q: %s", w.Collection, w.Key, compactJSON(w.Value))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(o.Alarms)) {
		if a := o.Alarms[name]; a == nil {
			line("cancel alarm %s", name)
		} else {
			line("alarm %s in %s", name, time.UnixMilli(a.At).Sub(time.UnixMilli(r.Turn.Now)))
		}
	}
	for i, value := range o.Append {
		line("append %d: %s", r.Next+uint64(i), compactJSON(value))
	}
	if o.Trim > 0 {
		line("trim %d", o.Trim)
	}
	for _, s := range o.Sends {
		line("send %s/%s: %s %s%s", s.Type, s.ID, s.Command, compactJSON(s.Message), thenText(s.Then))
	}
	for _, s := range o.Tells {
		line("tell %s/%s: %s %s", s.Type, s.ID, s.Command, compactJSON(s.Message))
	}
	for _, id := range o.Cancel {
		line("cancel effect %q", id)
	}
	for _, e := range o.Effects {
		line("effect %s %s%s", e.Name, compactJSON(e.Message), thenText(e.Then))
	}
	return b.String()
}

func thenText(answer string) string {
	if answer == "" {
		return ""
	}
	return ", then " + answer
}

func compactJSON(value []byte) []byte {
	var b bytes.Buffer
	if json.Compact(&b, value) != nil {
		return value
	}
	return b.Bytes()
}
