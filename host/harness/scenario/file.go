package scenario

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/base/savedtext"
	"github.com/droverhq/drover/internal/base/tomldoc"
)

// maxFile bounds a scenario file, in bytes.
const maxFile = 8 << 20

// Scenario is a cluster and the steps that are made with it, in order, each on what the one before has left.
type Scenario struct {
	File    string
	Line    int // of the scenario in the file, from 1
	Name    string
	First   uint32 // the number of the first shard in the file; a snapshot's is 0
	Cluster *lab.Cluster
	Steps   []Step
	// Allow has the findings that are intended with this configuration, and the reason for each.
	Allow map[string]string
}

// Op is what a step does.
type Op uint8

// The operations.
const (
	Rebalance Op = iota + 1 // asks for moves, and makes them
	Allocate                // asks for homes, and gives them
	Play                    // plays the simulator
)

var opNames = [...]string{Rebalance: "rebalance", Allocate: "allocate", Play: "play"}

// String returns the name that files use.
func (o Op) String() string {
	if o >= Rebalance && int(o) < len(opNames) {
		return opNames[o]
	}
	return fmt.Sprintf("op(%d)", uint8(o))
}

// MarshalText implements encoding.TextMarshaler.
func (o Op) MarshalText() ([]byte, error) { return []byte(o.String()), nil }

// Step is one question, or one run of the simulator, with what is expected of it.
type Step struct {
	Line int // in the file, from 1
	Op   Op

	Events []lab.Event // of Rebalance and Allocate: before the question, in order
	Ask    []uint32    // of Allocate; nil means the shards that need a home
	Play   lab.Options // of Play: with its events

	Expects []Expectation

	// TraceSummary says in lines for people how the trace of a Play was read, and how skewed it is. It is empty
	// without one.
	TraceSummary string

	standbys int // of Play: how many its workload gives every shard
}

// Expectation is one key of a step's table expect.
type Expectation struct {
	Key       string
	Line, Col int // of its value

	judge judge
}

// Error is one thing that is wrong with a scenario file.
type Error struct {
	File      string // "" for a scenario that comes from none
	Line, Col int    // from 1; columns count characters
	Key       string // dotted, such as nodes[2].zone; empty for a syntax error
	Message   string

	path string // of the whole file
}

// Error names the place and the key, and says what is wrong and what is wanted.
func (e *Error) Error() string {
	key := e.Key
	if key != "" {
		key += ": "
	}
	if e.File == "" {
		return key + e.Message
	}
	return fmt.Sprintf("%s:%d:%d: %s%s", e.File, e.Line, e.Col, key, e.Message)
}

// Errors is everything that is wrong with a file, in its order.
type Errors []*Error

// Error has a line an error.
func (e Errors) Error() string {
	lines := make([]string, len(e))
	for i, one := range e {
		lines[i] = one.Error()
	}
	return strings.Join(lines, "\n")
}

// Option says how scenarios are read.
type Option func(*parser)

// ToPlay is for scenarios that are played and not judged: nothing need be expected.
func ToPlay(p *parser) { p.toPlay = true }

// WithSeed gives a seed to the workloads that have none. One with its own seed s gets s + seed - 1, so 1 changes
// nothing.
func WithSeed(seed uint32) Option { return func(p *parser) { p.seedShift = seed - 1 } }

// Load reads a file. The error is Errors where the file could be read.
func Load(path string, options ...Option) ([]*Scenario, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("scenarios: %w", err)
	}
	defer func() { _ = f.Close() }() // nothing was written
	data, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err != nil {
		return nil, fmt.Errorf("scenarios: %w", err)
	}
	if len(data) > maxFile {
		return nil, fmt.Errorf("scenarios: %s is larger than %d MiB", path, maxFile>>20)
	}
	return Parse(path, data, options...)
}

// Parse reads the contents of a file; its name is for messages, and for a scenario that has none. The error is Errors.
func Parse(name string, data []byte, options ...Option) ([]*Scenario, error) {
	text, err := savedtext.UTF8(data)
	if e, ok := errors.AsType[*savedtext.Error](err); ok {
		return nil, Errors{{File: name, Line: e.Line, Col: e.Column, Message: e.Message}}
	}
	doc, tree := string(text), map[string]any{}
	if err := tomldoc.Decode(doc, &tree); err != nil {
		at, message, _ := tomldoc.Syntax(doc, err)
		return nil, Errors{{File: name, Line: at.Line, Col: at.Col, Message: "not TOML: " + message}}
	}
	p := &parser{file: name, spots: tomldoc.Locate(doc)}
	for _, o := range options {
		o(p)
	}
	scenarios := p.root(tomldoc.Normal(tree).(map[string]any))
	if len(p.errs) > 0 {
		slices.SortStableFunc(p.errs, func(a, b *Error) int {
			return cmp.Or(a.Line-b.Line, a.Col-b.Col, strings.Compare(a.Key, b.Key))
		})
		// what scenarios have in common is wrong in each
		same := func(a, b *Error) bool { return a.Error() == b.Error() }
		return nil, slices.CompactFunc(p.errs, same)
	}
	return scenarios, nil
}

// FromTree reads one scenario, to be played, that comes from no file. It is decoded already, as TOML
// is, into bool, int64, float64, string, []any and map[string]any. The error is Errors, without places.
func FromTree(name string, tree map[string]any) (*Scenario, error) {
	p := &parser{toPlay: true}
	s := p.scenario(p.table("", tree), nil, name)
	if len(p.errs) > 0 {
		return nil, p.errs
	}
	return s, nil
}

// root reads a file: one scenario, or a list of them with what they have in common before it.
func (p *parser) root(tree map[string]any) []*Scenario {
	top := p.table("", tree)
	list, several := top.m["scenario"]
	if !several {
		base := strings.TrimSuffix(filepath.Base(p.file), filepath.Ext(p.file))
		return []*Scenario{p.scenario(top, nil, base)}
	}
	elements, ok := list.([]any)
	if !ok || len(elements) == 0 {
		p.fail("scenario", "want tables, [[scenario]], got %s", tomldoc.Describe(list))
		return nil
	}
	for key := range top.m {
		if key != "scenario" && !slices.Contains(clusterKeys, key) {
			p.unknown(top, key, append([]string{"scenario"}, clusterKeys...),
				"only keys shared by all scenarios may precede [[scenario]]")
		}
	}
	var out []*Scenario
	names := map[string]int{}
	for i, e := range elements {
		path := tomldoc.Index("scenario", i)
		m, ok := e.(map[string]any)
		if !ok {
			p.fail(path, "want a table, [[scenario]], got %s", tomldoc.Describe(e))
			continue
		}
		s := p.scenario(p.table(path, m), top, "")
		if line, twice := names[s.Name]; twice {
			p.fail(tomldoc.Join(path, "name"), "the scenario in line %d has this name already", line)
		} else if s.Name != "" {
			names[s.Name] = s.Line
		}
		out = append(out, s)
	}
	return out
}

// scenario reads one scenario; top is what it has in common with others, nil for nothing.
func (p *parser) scenario(t, top *table, name string) *Scenario {
	s := &Scenario{File: p.file, Name: name, Line: max(1, p.spots[t.path].Key.Line)}
	if text, ok := t.text("name"); ok {
		s.Name = text
	}
	if s.Name == "" {
		p.fail(t.child("name"), "each [[scenario]] needs a name")
	}
	p.world = newWorld(p, t, top)
	before := len(p.errs)
	s.Cluster = p.world.cluster()
	s.First, s.Allow = p.world.first, p.allow(top, t)
	sound := len(p.errs) == before // else what is said of shards and nodes means nothing
	known := slices.Concat([]string{"name", "step"}, clusterKeys)
	if list, several := t.m["step"]; several {
		elements, ok := list.([]any)
		if !ok || len(elements) == 0 {
			p.fail(t.child("step"), "want tables, [[…step]], got %s", tomldoc.Describe(list))
		}
		for i, e := range elements {
			path := tomldoc.Index(t.child("step"), i)
			m, ok := e.(map[string]any)
			if !ok {
				p.fail(path, "want a table, got %s", tomldoc.Describe(e))
				continue
			}
			step := p.table(path, m)
			p.unknownKeys(step, stepKeys)
			if sound {
				s.Steps = append(s.Steps, p.step(step))
			}
		}
	} else {
		known = append(known, stepKeys...)
		if sound {
			s.Steps = append(s.Steps, p.step(t))
		}
	}
	p.unknownKeys(t, known)
	p.checkScheduler()
	expects := 0
	for _, step := range s.Steps {
		expects += len(step.Expects)
	}
	if expects == 0 && sound && !p.toPlay && !p.failed(t.path) {
		p.fail(t.path, "nothing is expected: add an expect table to the scenario or to one of its steps")
	}
	return s
}

// checkScheduler reads the key scheduler, which has no effect.
func (p *parser) checkScheduler() {
	v, given := p.world.value("scheduler")
	if given && v != "coordinator" {
		p.fail(p.world.paths["scheduler"], "the coordinator schedules every simulation, so delete this key: got %s",
			tomldoc.Describe(v))
	}
}
