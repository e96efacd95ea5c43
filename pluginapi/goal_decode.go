package pluginapi

import (
	"slices"
	"strconv"
)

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
