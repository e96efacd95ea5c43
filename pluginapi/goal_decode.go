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
			err = r.list(func() error {
				shard, err := r.bounded(uint64(len(s.Owners)), "shard")
				g.Fixed = append(g.Fixed, uint32(shard))
				return err
			})
		case "violations":
			err = r.list(func() error {
				text, err := r.text()
				if len(g.Violations) < MaxViolations {
					g.Violations = append(g.Violations, text)
				}
				return err
			})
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
