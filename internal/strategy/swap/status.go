package swap

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/simulator/judge"
	"github.com/droverhq/drover/internal/strategy/runner"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// Status is a type's strategy with what this leader has seen of it. It travels between nodes: no field changes.
type Status struct {
	Type       sharding.TypeName     `cbor:"0,keyasint"`
	Seq        uint64                `cbor:"1,keyasint"` // its number; 0: none was ever set
	Spec       protocol.StrategySpec `cbor:"2,keyasint"`
	Name       string                `cbor:"3,keyasint"` // what the module calls itself
	State      State                 `cbor:"4,keyasint"`
	Calls      uint64                `cbor:"5,keyasint"`
	Failures   uint64                `cbor:"6,keyasint"`
	LastFuel   *uint64               `cbor:"7,keyasint,omitempty"`
	P99Fuel    *uint64               `cbor:"8,keyasint,omitempty"`
	LastMicros *uint64               `cbor:"9,keyasint,omitempty"`
	P99Micros  *uint64               `cbor:"10,keyasint,omitempty"`
	Worked     bool                  `cbor:"11,keyasint,omitempty"`
	Failure    *Failure              `cbor:"12,keyasint,omitempty"`
	Shadow     *Shadow               `cbor:"13,keyasint,omitempty"`
	ShadowSeq  uint64                `cbor:"14,keyasint,omitempty"` // of the shadow's last change, its end too
	Previous   protocol.StrategySpec `cbor:"15,keyasint,omitzero"`  // what a rollback goes back to; zero: nothing
	// Reverted is the strategy that the one in force is the substitute of; zero: none.
	Reverted protocol.StrategySpec `cbor:"20,keyasint,omitzero"`
	Drift    []Drift               `cbor:"21,keyasint,omitempty"`

	Policy   protocol.FindingPolicy  `cbor:"22,keyasint,omitzero"`
	Findings []finding.Finding       `cbor:"23,keyasint,omitempty"` // of the active strategy, at present
	Rejected []metadata.RejectedFile `cbor:"24,keyasint,omitempty"`
	Goal     *judge.Report           `cbor:"25,keyasint,omitempty"`
	GoalAge  time.Duration           `cbor:"26,keyasint,omitempty"`
	// DefaultFuel is that of a rebalance at the cluster's present size.
	DefaultFuel uint64 `cbor:"27,keyasint,omitempty"`
	// ModuleFiled says that the file of some node names the very module of Spec.
	ModuleFiled bool `cbor:"28,keyasint,omitempty"`
	// RefusesRequire says that the type's standbys rule out a policy with a Require.
	RefusesRequire bool `cbor:"29,keyasint,omitempty"`
	// Idle says that the strategy has nothing to decide at present. An earlier release neither sets nor reads it.
	Idle bool `cbor:"30,keyasint,omitempty"`
}

// FuelLimit returns the limit of a rebalance by the type's strategy or its shadow.
func (s Status) FuelLimit(of protocol.StrategySpec) uint64 {
	return cmp.Or(of.Fuel, s.DefaultFuel, host.DefaultFuel)
}

// Revision returns a number that grows with each change of the strategy or its shadow.
func (s Status) Revision() uint64 { return s.Seq + s.ShadowSeq }

// State is how a strategy is doing on the leader.
type State string

// The states. A shadow is never reverted, and runs where a strategy in force is active.
const (
	Active    State = "active"
	Running   State = "running"
	Preparing State = "preparing" // the module is fetched and compiled at present
	Missing   State = "missing"   // the module can't be had, or the leader's file forbids it
	Reverted  State = "reverted"  // the one in force stands in for one that failed
)

// Failure is the latest failure that the leader knows of.
type Failure struct {
	Digest  digest.Digest `cbor:"0,keyasint"`
	Source  string        `cbor:"1,keyasint"`
	Verdict string        `cbor:"2,keyasint"`
	Detail  []byte        `cbor:"3,keyasint"` // a module may have written it: any bytes
}

// Shadow is a type's shadow with what this leader has seen of it.
type Shadow struct {
	Spec       protocol.StrategySpec `cbor:"0,keyasint"`
	Name       string                `cbor:"1,keyasint"`
	State      State                 `cbor:"2,keyasint"`
	Set        int64                 `cbor:"3,keyasint"`           // ms since 1970
	Since      int64                 `cbor:"4,keyasint,omitempty"` // ns since 1970; 0: there was no question yet
	Calls      uint64                `cbor:"5,keyasint"`
	Failures   uint64                `cbor:"6,keyasint"`
	Skipped    uint64                `cbor:"7,keyasint"`
	Compared   uint64                `cbor:"8,keyasint"`
	Differed   uint64                `cbor:"9,keyasint"`
	Agreed     uint64                `cbor:"10,keyasint"`
	Moves      [2]uint64             `cbor:"11,keyasint"` // that the strategy in force and the shadow have asked for
	Last       *Comparison           `cbor:"12,keyasint,omitempty"`
	Failure    *Failure              `cbor:"13,keyasint,omitempty"`
	LastFuel   *uint64               `cbor:"14,keyasint,omitempty"`
	P99Fuel    *uint64               `cbor:"15,keyasint,omitempty"`
	LastMicros *uint64               `cbor:"16,keyasint,omitempty"`
	P99Micros  *uint64               `cbor:"17,keyasint,omitempty"`
}

// Comparison has the latest answers that differed: of the strategy in force, and of the shadow.
type Comparison struct {
	Op    pluginapi.Op `cbor:"0,keyasint"`
	At    int64        `cbor:"1,keyasint"` // ns since 1970
	Moves [2][]Move    `cbor:"2,keyasint"`
	Count [2]int       `cbor:"3,keyasint"`
	// Standbys are the standby moves, or placements, that only the one or the other has; nil if there are none.
	Standbys *[2][]Move `cbor:"4,keyasint,omitempty"`
}

// Move is a move that a strategy has asked for.
type Move struct {
	Shard  uint32 `cbor:"0,keyasint"`
	From   string `cbor:"1,keyasint,omitempty"`
	To     string `cbor:"2,keyasint,omitempty"`
	Reason []byte `cbor:"3,keyasint,omitempty"` // a module may have written it: any bytes
	Name   string `cbor:"4,keyasint,omitempty"` // that has the number now, in a named type
}

// All gives the strategies of all types, as the leader has them.
func (s *Service) All(ctx context.Context) ([]Status, error) {
	body, err := s.cluster.AskLeader(ctx, CallStatus, nil)
	if err != nil {
		return nil, err
	}
	var all []Status
	if err := decoding.Unmarshal(body, &all); err != nil {
		return nil, fmt.Errorf("strategies: %w", err)
	}
	for i := range all {
		s.addUndeclared(&all[i])
	}
	return all, nil
}

// Of gives the strategy of one type, as the leader has it.
func (s *Service) Of(ctx context.Context, t sharding.TypeName) (Status, error) {
	all, err := s.All(ctx)
	if err != nil {
		return Status{}, err
	}
	p := &problem.Error{Kind: problem.UnknownType, Detail: fmt.Sprintf("the cluster has no type %q", t)}
	for _, one := range all {
		if one.Type == t {
			return one, nil
		}
		p.Known = append(p.Known, string(one.Type))
	}
	return Status{}, p
}

// after gives the strategy of one type after a change to it. If no leader can tell it any more, the change has been
// made all the same, and the error says so.
func (s *Service) after(ctx context.Context, t sharding.TypeName) (Status, error) {
	now, err := s.Of(ctx, t)
	if err != nil {
		err = &problem.Error{
			Kind:   problem.UnknownOutcome,
			Detail: "the change was committed, but its result cannot be read: " + reasonOf(err),
			Hint:   "do not retry; see drover strategy list",
		}
	}
	return now, err
}

// serveStatus is the leader's answer to All. What the log says is read in one view; what the strategist has seen is
// added afterwards, so that the coordinator does not wait for it.
func (s *Service) serveStatus() ([]byte, error) {
	if err := s.raft.Leads(); err != nil {
		return nil, err
	}
	var all []Status
	var views []metadata.StrategyView
	var term uint64
	s.raft.View(func(m *coordinator.Machine) {
		term = m.Term()
		nodes := len(m.State().Members())
		for _, t := range m.State().Types() {
			v, _ := m.State().Strategy(t)
			one := Status{
				Type:      t,
				Seq:       v.Seq,
				Spec:      v.Spec,
				Worked:    v.Worked,
				Idle:      m.StrategyIdle(t),
				ShadowSeq: v.Shadow.Seq,
				Previous:  v.Previous,
				Reverted:  v.Failed,
				Drift:     DriftOf(m.State(), t),
				Policy:    m.State().FindingPolicy(t),
				Findings:  m.Findings(t),
				Rejected:  m.State().RejectedFiles(t),
			}
			one.ModuleFiled = slices.ContainsFunc(m.State().Filed(t), func(f metadata.Filed) bool {
				return f.Spec.Digest == v.Spec.Digest
			})
			one.RefusesRequire = refusesRequire(m.State(), t)
			shards, _ := m.State().NumShards(t)
			one.DefaultFuel = uint64(host.Limits{}.FuelFor(nodes, int(shards), 0))
			if f, failed := m.LastFailure(t); failed {
				one.Failure = &Failure{f.Spec.Digest, f.Spec.Source, f.Failure.Verdict, []byte(f.Failure.Detail)}
			}
			all, views = append(all, one), append(views, v)
		}
	})
	for i := range all {
		s.addSeen(&all[i], &views[i])
		s.addUndeclared(&all[i])
		all[i].Goal, all[i].GoalAge = s.Strategist.Goal(all[i].Type, term)
		all[i].Shadow = s.shadowOf(all[i].Type, term, &views[i])
	}
	return cbor.Marshal(all)
}

// addSeen adds what this leader has seen of a strategy in force.
func (s *Service) addSeen(one *Status, v *metadata.StrategyView) {
	seen := s.Strategist.Stats(one.Type, one.Spec)
	one.Calls, one.Failures = seen.Calls, seen.Failures
	one.LastFuel, one.P99Fuel = seen.LastFuel, seen.P99Fuel
	one.LastMicros, one.P99Micros = seen.LastMicros, seen.P99Micros
	one.Findings = append(one.Findings, s.Strategist.NearLimit(one.Type, one.Policy)...)
	state, name := s.Strategist.State(one.Spec)
	one.Name = name
	switch {
	case state == runner.Missing, s.registry.Refusal(one.Type, one.Spec.Digest) != nil:
		one.State = Missing
	case state == runner.Preparing:
		one.State = Preparing
	case v.Failure != "":
		one.State = Reverted
	default:
		one.State = Active
	}
}

// shadowOf gives a type's shadow; nil: it has none.
func (s *Service) shadowOf(t sharding.TypeName, term uint64, v *metadata.StrategyView) *Shadow {
	if !v.Shadow.On() {
		return nil
	}
	c := s.Strategist.Comparison(t, term, v.Seq, v.Shadow.Seq)
	state, name := s.Strategist.State(v.Shadow.Spec)
	out := &Shadow{
		Spec:       v.Shadow.Spec,
		Name:       name,
		State:      Running,
		Set:        v.Shadow.Set,
		Calls:      c.Calls,
		Failures:   c.Failures,
		Skipped:    c.Skipped,
		Compared:   c.Compared,
		Differed:   c.Differed,
		Agreed:     c.Agreed,
		Moves:      c.Moves,
		LastFuel:   c.LastFuel,
		P99Fuel:    c.P99Fuel,
		LastMicros: c.LastMicros,
		P99Micros:  c.P99Micros,
	}
	switch {
	case state == runner.Missing, s.registry.Refusal(t, v.Shadow.Spec.Digest) != nil:
		out.State = Missing
	case state == runner.Preparing, state == runner.Unknown:
		out.State = Preparing
	}
	if !c.Since.IsZero() {
		out.Since = c.Since.UnixNano()
	}
	if f := c.Failure; f != nil {
		out.Failure = &Failure{v.Shadow.Spec.Digest, v.Shadow.Spec.Source, f.Verdict, []byte(f.Detail)}
	}
	if d := c.Last; d != nil {
		out.Last = &Comparison{Op: d.Op, At: d.At.UnixNano(), Moves: wireMoves(d.Moves), Count: d.Count}
		s.raft.View(func(m *coordinator.Machine) { addNames(m.State().Type(t), out.Last.Moves) })
		if len(d.Standbys[0])+len(d.Standbys[1]) > 0 {
			out.Last.Standbys = new(wireMoves(d.Standbys))
		}
	}
	return out
}

func addNames(t *metadata.Type, both [2][]Move) {
	for _, moves := range both {
		for k := 0; t != nil && k < len(moves); k++ {
			if item := t.Item(moves[k].Shard); item != nil {
				moves[k].Name = item.Name
			}
		}
	}
}

func wireMoves(both [2][]runner.Move) (out [2][]Move) {
	for i, moves := range both {
		for _, m := range moves {
			out[i] = append(out[i], Move{m.Shard, m.From, m.To, []byte(m.Reason), ""})
		}
	}
	return out
}
