package pluginapi

import (
	"slices"
	"strconv"
)

// GoalStater is implemented by a strategy that says what it aims at. Tests and rehearsals then hold it to that goal
// instead of an even placement. Goal gets the input of a rebalance, and never affects placement.
type GoalStater interface {
	Goal(s *Snapshot) (Goal, error)
}

// Measure is what a strategy balances.
type Measure string

// The measures. If a goal has no measure, metric or costs, any of the first three justifies a placement.
const (
	MeasureShards  Measure = "shards"
	MeasureTraffic Measure = "traffic"
	MeasureBytes   Measure = "bytes"
	MeasureNone    Measure = "none" // it balances nothing
)

// MaxViolations is how many violations of a goal the host keeps.
const MaxViolations = 16

// Goal is what a strategy aims at for one input. Every field is optional.
type Goal struct {
	Measure Measure
	// Metric names a metric of the shards that the strategy balances. It replaces Measure, which hosts that know no
	// metrics use instead.
	Metric string
	// Costs is a measure of the strategy's own, with one number for each shard. It replaces Measure and Metric.
	Costs []uint64
	// Shares has one number for each node, in any unit. A candidate with 0 should be empty. The default is the weights.
	Shares []uint64
	// Above and Below are how far a node may stay from its share, in percent. They only loosen the defaults.
	Above, Below uint64
	// Hashed says that owners follow a hash, so nodes have their shares only on average.
	Hashed bool
	// OwnStandbys says that standbys follow the strategy's own rules, instead of spreading over zones and nodes.
	OwnStandbys bool
	// Fixed lists the shards that a rule places. They count like pinned shards.
	Fixed []uint32
	// Violations describe the strategy's own rules that the placement breaks, and that it should repair.
	Violations []string

	// Loads are up to four measures that the strategy balances at once. They replace Measure, Metric, Costs and Shares,
	// which hosts before v0.9.0 use instead.
	Loads []GoalLoad
	// Metrics names further metrics that the strategy reads, such as those of its limits.
	Metrics []string
	// Groups has one number for each node. Only nodes with the same number are balanced against each other.
	Groups []uint64
	// Tolerance is a percentage. A move is expected only if it leaves its shard on a node that is less full by more.
	Tolerance uint64
	// Unplaceable lists the shards that the strategy's rules leave without an owner.
	Unplaceable []uint32
	// Unmet describes rules that the placement breaks, even if the strategy cannot repair that. They are only shown.
	Unmet []string
	// MovesPercent bounds the moves after a node joins or departs, as a percentage of the shards that this node gets or
	// had. It is 100 for a consistent hash, and 0 sets no bound.
	MovesPercent uint64
}

// GoalLoad is one of the loads that a strategy balances.
type GoalLoad struct {
	Measure Measure
	Metric  string // replaces Measure
	// Capacities has one number for each node, in any unit. Unlike Goal.Shares, they allow for neither pins nor limits.
	// The default is the weights.
	Capacities []uint64
}

// The most entries of Goal.Loads and Goal.Metrics.
const maxGoalLoads, maxGoalMetrics = 4, 16

// Misplaced adds a violation for a shard, unless the strategy cannot move that shard.
func (g *Goal) Misplaced(p *Placement, shard uint32, text string) {
	if p.Movable(shard) && len(g.Violations) < MaxViolations {
		g.Violations = append(g.Violations, "shard "+strconv.FormatUint(uint64(shard), 10)+": "+text)
	}
}

// AppendGoal appends the output of a goal call. A nil goal says that the strategy states none.
func AppendGoal(dst []byte, g *Goal) []byte {
	if g == nil {
		return append(dst, simpleNull)
	}
	head := len(dst)
	dst = appendHead(dst, majorMap, 0)
	key := func(name string) []byte {
		dst[head]++ // the number of keys fits the first byte
		return appendText(dst, name)
	}
	if g.Above > 0 {
		dst = appendUint(key("above"), g.Above)
	}
	if g.Below > 0 {
		dst = appendUint(key("below"), g.Below)
	}
	if len(g.Costs) > 0 {
		dst = appendNumbers(key("costs"), g.Costs)
	}
	if len(g.Fixed) > 0 {
		dst = appendNumbers(key("fixed"), g.Fixed)
	}
	if len(g.Loads) > 0 {
		dst = appendHead(key("loads"), majorArray, uint64(len(g.Loads)))
		for i := range g.Loads {
			dst = g.Loads[i].append(dst)
		}
	}
	if n := min(len(g.Unmet), MaxViolations); n > 0 {
		dst = appendTexts(key("unmet"), g.Unmet[:n])
	}
	if len(g.Groups) > 0 {
		dst = appendNumbers(key("groups"), g.Groups)
	}
	if g.Hashed {
		dst = append(key("hashed"), simpleTrue)
	}
	if g.Metric != "" {
		dst = appendText(key("metric"), g.Metric)
	}
	if len(g.Shares) > 0 {
		dst = appendNumbers(key("shares"), g.Shares)
	}
	if g.Measure != "" {
		dst = appendText(key("measure"), string(g.Measure))
	}
	if len(g.Metrics) > 0 {
		dst = appendTexts(key("metrics"), g.Metrics)
	}
	if g.Tolerance > 0 {
		dst = appendUint(key("tolerance"), g.Tolerance)
	}
	if n := min(len(g.Violations), MaxViolations); n > 0 {
		dst = appendTexts(key("violations"), g.Violations[:n])
	}
	if len(g.Unplaceable) > 0 {
		dst = appendNumbers(key("unplaceable"), g.Unplaceable)
	}
	if g.OwnStandbys {
		dst = append(key("own_standbys"), simpleTrue)
	}
	if g.MovesPercent > 0 {
		dst = appendUint(key("moves_percent"), g.MovesPercent)
	}
	return dst
}

func (l *GoalLoad) append(dst []byte) []byte {
	dst = appendHead(dst, majorMap, 2+uint64(min(len(l.Measure), 1)))
	dst = appendText(appendText(dst, "metric"), l.Metric)
	if l.Measure != "" {
		dst = appendText(appendText(dst, "measure"), string(l.Measure))
	}
	return appendNumbers(appendText(dst, "capacities"), l.Capacities)
}

func appendTexts(dst []byte, texts []string) []byte {
	dst = appendHead(dst, majorArray, uint64(len(texts)))
	for _, text := range texts {
		dst = appendText(dst, text)
	}
	return dst
}

func appendNumbers[T uint32 | uint64](dst []byte, numbers []T) []byte {
	dst = appendHead(dst, majorArray, uint64(len(numbers)))
	for _, n := range numbers {
		dst = appendUint(dst, uint64(n))
	}
	return dst
}

// DecodeGoal reads the output of a goal call about a snapshot. It returns nil if the strategy states no goal. The error
// is a *Failure if the strategy says that it failed, and a *DecodeError otherwise.
func DecodeGoal(data []byte, s *Snapshot) (*Goal, error) {
	r := &outputReader{reader: reader{data: data}}
	if r.null() {
		return nil, r.end()
	}
	g := &Goal{}
	err := r.output("", func(key string) (err error) {
		switch key {
		case "measure":
			g.Measure, err = r.measure()
		case "metric":
			g.Metric, err = r.text()
		case "costs":
			g.Costs, err = r.numbers(len(s.Owners), "shards")
		case "shares":
			g.Shares, err = r.numbers(len(s.Nodes), "nodes")
		case "above":
			g.Above, err = r.uint()
		case "below":
			g.Below, err = r.uint()
		case "hashed":
			g.Hashed, err = r.boolean()
		case "own_standbys":
			g.OwnStandbys, err = r.boolean()
		case "fixed":
			g.Fixed, err = r.shardList(s)
		case "unplaceable":
			g.Unplaceable, err = r.shardList(s)
		case "loads":
			g.Loads, err = r.goalLoads(s)
		case "metrics":
			g.Metrics, err = r.goalMetrics()
		case "groups":
			g.Groups, err = r.numbers(len(s.Nodes), "nodes")
		case "tolerance":
			g.Tolerance, err = r.uint()
		case "moves_percent":
			g.MovesPercent, err = r.uint()
			if err == nil && g.MovesPercent > 0 && g.MovesPercent < 100 {
				err = r.fail("want 0 or at least 100, which is the least possible")
			}
		case "violations":
			g.Violations, err = r.firstTexts()
		case "unmet":
			g.Unmet, err = r.firstTexts()
		default:
			err = r.skip(0)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return g, nil
}

// firstTexts keeps MaxViolations texts of a list.
func (r *reader) firstTexts() (texts []string, err error) {
	err = r.list(func() error {
		text, err := r.text()
		if len(texts) < MaxViolations {
			texts = append(texts, text)
		}
		return err
	})
	return texts, err
}

func (r *reader) shardList(s *Snapshot) (shards []uint32, err error) {
	err = r.list(func() error {
		shard, err := r.bounded(uint64(len(s.Owners)), "shard")
		shards = append(shards, uint32(shard))
		return err
	})
	return shards, err
}

func (r *reader) goalMetrics() (names []string, err error) {
	err = r.list(func() error {
		if len(names) == maxGoalMetrics {
			return r.fail("want at most " + strconv.Itoa(maxGoalMetrics) + " metrics")
		}
		name, err := r.text()
		names = append(names, name)
		return err
	})
	return names, err
}

func (r *reader) goalLoads(s *Snapshot) (loads []GoalLoad, err error) {
	err = r.list(func() error {
		if len(loads) == maxGoalLoads {
			return r.fail("want at most " + strconv.Itoa(maxGoalLoads) + " loads")
		}
		var l GoalLoad
		err := r.fields(func(key string) (err error) {
			switch key {
			case "measure":
				l.Measure, err = r.measure()
			case "metric":
				l.Metric, err = r.text()
			case "capacities":
				l.Capacities, err = r.numbers(len(s.Nodes), "nodes")
			default:
				err = r.skip(0)
			}
			return err
		})
		if err == nil && l.Metric == "" && (l.Measure == "" || l.Measure == MeasureNone) {
			err = r.fail("want a metric, or the measure shards, traffic or bytes")
		}
		loads = append(loads, l)
		return err
	})
	return loads, err
}

func (r *reader) measure() (Measure, error) {
	text, err := r.text()
	known := []Measure{MeasureShards, MeasureTraffic, MeasureBytes, MeasureNone}
	if err == nil && !slices.Contains(known, Measure(text)) {
		err = r.fail("want shards, traffic, bytes or none, got " + strconv.Quote(text[:min(len(text), 40)]))
	}
	return Measure(text), err
}

func (r *reader) boolean() (bool, error) {
	b := r.peek()
	if b != simpleTrue && b != simpleFalse {
		return false, r.want("true or false")
	}
	return b == simpleTrue, r.skip(0)
}

// numbers reads an array that is empty, or has a number for each of n nodes or shards.
func (r *reader) numbers(n int, noun string) (numbers []uint64, err error) {
	wrong := func(got string) error {
		return r.fail("want one for each of " + strconv.Itoa(n) + " " + noun + ", got " + got)
	}
	err = r.list(func() error {
		if len(numbers) == n {
			return wrong("more")
		}
		number, err := r.uint()
		numbers = append(numbers, number)
		return err
	})
	if err == nil && len(numbers) > 0 && len(numbers) < n {
		err = wrong(strconv.Itoa(len(numbers)))
	}
	return numbers, err
}
