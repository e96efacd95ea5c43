package loadpoll

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/droverhq/drover/internal/entity/loadmeter"
	"github.com/droverhq/drover/sharding"
)

const (
	wantReply = `want JSON such as {"keys": {"lobby": {"players": 3}}}`
	// maxValue keeps sums finite, and is the largest whole number that a float64 has exactly.
	maxValue = 1 << 53
)

// Reply is the figures of one poll, by metric. It may have any names and values.
type Reply struct {
	Node map[string]float64
	Keys map[string]map[string]float64

	Repeated string // a key that it has more than once, if any
	// Other has the fields that look like "keys", if that is missing: their names, by the metrics that they have.
	Other map[string]string
}

// number is NaN for any JSON value that is not a number, so that one bad value does not spoil a reply.
type number float64

func (n *number) UnmarshalJSON(text []byte) error {
	v, err := strconv.ParseFloat(strings.Trim(string(text), `"`), 64) // some encoders quote large numbers
	if err != nil {
		v = math.NaN()
	}
	*n = number(v)
	return nil
}

func floats(numbers map[string]number) map[string]float64 {
	out := make(map[string]float64, len(numbers))
	for name, n := range numbers {
		out[name] = float64(n)
	}
	return out
}

// nullLike matches whole strings, the words that Python writes for numbers that are not finite, and the empty array
// that PHP and Lua write for an empty map.
var nullLike = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|NaN|-?Infinity|\[\s*\]`)

// parse decodes the body of a reply. Its errors quote at most one character of that.
func parse(body []byte) (Reply, error) {
	body = bytes.TrimPrefix(body, []byte("\ufeff"))
	if bytes.IndexByte(body, '[') >= 0 || !json.Valid(body) {
		body = nullLike.ReplaceAllFunc(body, func(match []byte) []byte {
			if match[0] == '"' {
				return match
			}
			return []byte("null")
		})
	}
	var all struct {
		Node map[string]number
		Keys map[string]map[string]number
	}
	err := json.Unmarshal(body, &all)
	if wrong, is := errors.AsType[*json.UnmarshalTypeError](err); is {
		return Reply{}, fmt.Errorf("the reply needs an object at byte %d: %s", wrong.Offset, wantReply)
	} else if err != nil {
		return Reply{}, fmt.Errorf("the reply is not JSON: %w: %s", err, wantReply)
	}
	if all.Node == nil && all.Keys == nil && !isEmptyReply(body) {
		return Reply{}, errors.New(`the reply has neither "keys" nor "node": ` + wantReply)
	}
	reply := Reply{Node: floats(all.Node), Keys: make(map[string]map[string]float64, len(all.Keys))}
	for key, numbers := range all.Keys {
		reply.Keys[key] = floats(numbers)
	}
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(body, &fields) // it is an object or null
	for name, value := range fields {
		if strings.EqualFold(name, "keys") {
			reply.Repeated = repeatedName(value)
		} else if all.Keys == nil && !strings.EqualFold(name, "node") {
			reply.noteOther(name, value)
		}
	}
	return reply, nil
}

// repeatedName returns a name that a valid JSON object has twice, or "".
func repeatedName(object []byte) string {
	d, seen := json.NewDecoder(bytes.NewReader(object)), map[string]bool{}
	_, _ = d.Token() // the opening brace, or null
	for d.More() {
		token, _ := d.Token()
		name, _ := token.(string)
		if seen[name] || d.Decode(new(json.RawMessage)) != nil {
			return name
		}
		seen[name] = true
	}
	return ""
}

func (r *Reply) noteOther(field string, value []byte) {
	var keys map[string]map[string]json.RawMessage
	if json.Unmarshal(value, &keys) != nil {
		return
	}
	for _, metrics := range keys {
		for name := range metrics {
			if r.Other == nil {
				r.Other = map[string]string{}
			}
			r.Other[name] = field
		}
	}
}

// isEmptyReply tells an encoder that omits empty maps, or writes them as null, from the reply of another route.
func isEmptyReply(body []byte) bool {
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(body, &fields) // it is an object or null
	return fields != nil && (len(fields) == 0 || fields["keys"] != nil || fields["node"] != nil)
}

// sums is a reply by shard.
type sums struct {
	readings         []loadmeter.Reading // one for each declared metric
	skipped, missing error               // an example of each
}

// unknown returns the readings of a failed poll.
func (p *Poller) unknown() (readings []loadmeter.Reading) {
	for _, name := range p.Metrics {
		readings = append(readings, loadmeter.Reading{Name: name})
	}
	return readings
}

// sum adds up the keys of each shard. A metric that no key has describes the node. If the node lacks it too, it is 0
// for a server without keys, and otherwise unknown: that server may run a release which does not report it.
func (p *Poller) sum(reply Reply) sums {
	s := sums{readings: p.unknown()}
	readingOf := func(name string, value, most float64) *loadmeter.Reading {
		k := slices.Index(p.Metrics, name)
		switch {
		case k < 0:
			p.undeclared.Add(1)
			if s.skipped == nil {
				s.skipped = fmt.Errorf("%.64q is not declared: add it to load.metrics, or leave it out", name)
			}
		case !(value >= 0 && value <= most):
			p.invalid.Add(1)
			if s.skipped == nil {
				s.skipped = fmt.Errorf("%s is %v: report a number from 0 to %.0f", name, value, most)
			}
		default:
			return &s.readings[k]
		}
		return nil
	}
	valid, invalid := map[string]int{}, map[string][]sharding.ShardID{}
	for key, values := range reply.Keys {
		shard, err := p.Shards.ShardOf(p.Type, key)
		if err != nil { // the node stops
			return sums{}
		}
		for name, value := range values {
			r := readingOf(name, value, math.MaxUint32)
			if r == nil {
				invalid[name] = append(invalid[name], shard)
				continue
			}
			valid[name]++
			if r.Shards == nil {
				r.Shards = map[sharding.ShardID]float64{}
			}
			r.Shards[shard] = min(r.Shards[shard]+value, math.MaxUint32)
		}
	}
	for _, r := range s.readings { // an invalid value counts as the mean, since a 0 would attract keys
		mean := 0.0
		for _, sum := range r.Shards {
			mean += sum / float64(valid[r.Name])
		}
		for _, shard := range invalid[r.Name] {
			if r.Shards != nil {
				r.Shards[shard] = min(r.Shards[shard]+mean, math.MaxUint32)
			}
		}
	}
	for name, value := range reply.Node {
		r := readingOf(name, value, maxValue)
		if r != nil && r.Shards == nil {
			r.Node = &value
		}
	}
	for k := range s.readings {
		r := &s.readings[k]
		_, ofNode := reply.Node[r.Name]
		switch {
		case r.Shards != nil || r.Node != nil:
		case reply.Other[r.Name] != "":
			s.missing = fmt.Errorf(`the reply has %s under %.64q: name that field "keys"`, r.Name, reply.Other[r.Name])
		case len(reply.Keys) == 0 && !ofNode:
			r.Shards = map[sharding.ShardID]float64{}
		default:
			s.missing = cmp.Or(s.missing, fmt.Errorf("the reply has no valid value for %s: report one, even if it "+
				"is 0, or correct load.metrics", r.Name))
		}
	}
	return s
}
