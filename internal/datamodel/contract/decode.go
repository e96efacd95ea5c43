package contract

import (
	"cmp"
	"encoding/json"
	"fmt"
	"unicode/utf8"
)

// DecodeResults reads the answer to a request for the turns of entities. The values in it are slices of body.
//
// The error says that the answer as a whole is invalid. If only the part of an entity is, nothing of that part is
// returned: its result is a Failure, and its element of invalid says why. invalid is nil if all parts are valid.
func DecodeResults(body []byte, entities []*Entity) (results []*Result, invalid []error, err error) {
	r, err := newReader(body)
	if err != nil {
		return nil, nil, err
	}
	var parts [][]byte
	r.object("entities", func(key string) bool {
		if key != "entities" {
			return false
		}
		r.array(func() {
			if parts = append(parts, r.value()); len(parts) > len(entities) {
				r.fail("want %d entities, as in the request", len(entities))
			}
		})
		return true
	})
	if err := r.finish(); err != nil {
		return nil, nil, err
	}
	if len(parts) < len(entities) {
		return nil, nil, &InvalidError{".entities", fmt.Sprintf("want %d entities, in the order of the request, and "+
			"there are %d", len(entities), len(parts))}
	}
	results = make([]*Result, len(parts))
	for i, part := range parts {
		r := readerOf(part)
		if results[i] = r.result(len(entities[i].Turns)); r.err != nil {
			r.err.within(fmt.Sprintf(".entities[%d]", i))
			if invalid == nil {
				invalid = make([]error, len(parts))
			}
			results[i], invalid[i] = Failure(r.err.Error()), r.err
		}
	}
	return results, invalid, nil
}

func (r *reader) result(turns int) *Result {
	res := &Result{Turns: make([]Outcome, 0, turns)}
	r.object("version, state, turns, need", func(key string) bool {
		switch key {
		case "version":
			res.Version = int(r.integer(1, MaxVersion))
		case "state":
			res.State = r.value()
		case "need":
			r.array(func() { res.Need = append(res.Need, r.need()) })
		case "turns":
			r.array(func() {
				switch n := len(res.Turns); {
				case n == turns:
					r.fail("want at most %d outcomes, one for each turn", turns)
				case n > 0 && res.Turns[n-1].Delete:
					r.fail("want no outcome after one with delete")
				default:
					res.Turns = res.Turns[:n+1]
					r.outcome(&res.Turns[n])
				}
			})
		default:
			return false
		}
		return true
	})
	if res.Need != nil {
		r.require(len(res.Turns) == 0 && res.State == nil, "need alone")
		return res
	}
	r.require(len(res.Turns) > 0, "turns, with at least one outcome")
	r.require(res.State == nil || res.Version > 0, "the version of the state")
	return res
}

func (r *reader) outcome(o *Outcome) {
	ends := 0
	const keys = "reply, refused, bad, failed, keep, alarms, sends, tells, effects, cancel, delete, append, trim, " +
		"writes"
	r.object(keys, func(key string) bool {
		switch key {
		case "reply":
			o.Reply, ends = r.value(), ends+1
		case "refused":
			o.Refused, ends = r.refusal(), ends+1
		case "bad":
			o.Bad, ends = new(r.text()), ends+1
		case "failed":
			o.Failed, ends = new(r.text()), ends+1
		case "keep":
			o.Keep = r.boolean()
		case "delete":
			o.Delete = r.boolean()
		case "append":
			r.array(func() { o.Append = append(o.Append, r.value()) })
		case "writes":
			o.Writes = r.writes()
		case "trim":
			o.Trim = uint64(r.integer(0, MaxPosition))
		case "alarms":
			o.Alarms = r.alarms()
		case "sends":
			r.array(func() { o.Sends = append(o.Sends, r.send(true)) })
		case "tells":
			r.array(func() { o.Tells = append(o.Tells, r.send(false)) })
		case "cancel":
			r.array(func() { o.Cancel = append(o.Cancel, r.name()) })
		case "effects":
			r.array(func() { o.Effects = append(o.Effects, r.effect()) })
		default:
			return false
		}
		return true
	})
	r.require(ends == 1, "exactly one of reply, refused, bad and failed")
	r.require(!o.Keep || o.Refused != nil, "keep only with refused")
	r.require(o.Commits() || len(o.Append) == 0 && o.Trim == 0,
		"append and trim only with reply, or with refused and keep")
	r.require(o.Commits() || len(o.Writes) == 0, "writes only with reply, or with refused and keep")
	r.require(o.Commits() || !o.HasWork() && len(o.Tells) == 0,
		"alarms, sends, tells, effects, cancel and delete only with reply, or with refused and keep")
}

func (r *reader) refusal() *Refusal {
	f := &Refusal{}
	r.object("code, text", func(key string) bool {
		switch key {
		case "code":
			f.Code = r.name()
		case "text":
			f.Text = r.text()
		default:
			return false
		}
		return true
	})
	r.require(f.Code != "", "a code")
	f.Text = cmp.Or(f.Text, f.Code)
	return f
}

func (r *reader) alarms() map[string]*Alarm {
	alarms := map[string]*Alarm{}
	r.members(func(name string) {
		_, twice := alarms[name]
		r.require(!twice, "each alarm once")
		r.checkName(name)
		if r.Peek() == 'n' {
			r.Skip()
			alarms[name] = nil
			return
		}
		a, timed := &Alarm{Message: null}, false
		r.object("at, message", func(key string) bool {
			switch key {
			case "at":
				a.At, timed = r.integer(-1<<63, 1<<63-1), true
			case "message":
				a.Message = r.value()
			default:
				return false
			}
			return true
		})
		r.require(timed, "at, in milliseconds since 1970")
		alarms[name] = a
	})
	return alarms
}

func (r *reader) send(answered bool) Send {
	s, keys := Send{Message: null}, "type, id, command, message"
	if answered {
		keys = "type, id, command, message, then, context"
	}
	r.object(keys, func(key string) bool {
		switch {
		case key == "type":
			s.Type = r.name()
		case key == "id":
			s.ID = r.exactText()
			r.require(utf8.ValidString(s.ID), "valid Unicode, without a lone surrogate")
		case key == "command":
			s.Command = r.name()
		case key == "message":
			s.Message = r.value()
		case key == "then" && answered:
			s.Then = r.name()
		case key == "context" && answered:
			s.Context = r.context()
		default:
			return false
		}
		return true
	})
	r.require(s.Type != "" && s.ID != "" && s.Command != "", "type, id and command")
	return s
}

func (r *reader) effect() Effect {
	e := Effect{Message: null}
	r.object("name, message, then, context, id, timeout, attempts, retryDelay, log", func(key string) bool {
		switch key {
		case "name":
			e.Name = r.name()
		case "message":
			e.Message = r.value()
		case "then":
			e.Then = r.name()
		case "context":
			e.Context = r.context()
		case "id":
			e.ID = r.name()
		case "timeout":
			e.Timeout = r.integer(1, MaxTimeout)
		case "retryDelay":
			e.RetryDelay = r.integer(1, MaxRetryDelay)
		case "attempts":
			e.Attempts = int(r.integer(1, MaxAttempts))
		case "log":
			e.Log = r.logRange()
		default:
			return false
		}
		return true
	})
	r.require(e.Name != "", "a name")
	return e
}

func (r *reader) logRange() *LogRange {
	l := &LogRange{}
	r.object("after", func(key string) bool {
		if key == "after" {
			l.After = uint64(r.integer(0, MaxPosition))
		}
		return key == "after"
	})
	return l
}

func (r *reader) context() json.RawMessage {
	value := r.value()
	r.require(len(value) <= MaxContext, "at most 16 KiB")
	return value
}

var null = json.RawMessage("null")

// DecodeAnswer reads the answer to a request for an effect.
func DecodeAnswer(body []byte) (a Answer, err error) {
	r, err := newReader(body)
	if err != nil {
		return a, err
	}
	var retry *RetryError
	r.object("value, refused, retry", func(key string) bool {
		switch key {
		case "retry":
			retry = r.retry()
		case "value":
			a.Value = r.value()
		case "refused":
			a.Refused = r.refusal()
		default:
			return false
		}
		return true
	})
	if retry != nil {
		r.require(a.Value == nil && a.Refused == nil, "retry alone")
		return Answer{}, cmp.Or(r.finish(), error(retry))
	}
	r.require((a.Value == nil) != (a.Refused == nil), "exactly one of value and refused")
	return a, r.finish()
}

func (r *reader) retry() *RetryError {
	e := &RetryError{}
	r.object("after, text", func(key string) bool {
		switch key {
		case "after":
			e.After = r.integer(0, MaxRetryDelay)
		case "text":
			e.Text = r.text()
		default:
			return false
		}
		return true
	})
	e.Text = fmt.Sprintf("%.300s", cmp.Or(e.Text, "the effect asks for a later attempt"))
	return e
}

// DecodeDescription reads the answer to a request for the description.
func DecodeDescription(body []byte) (*Description, error) {
	r, err := newReader(body)
	if err != nil {
		return nil, err
	}
	d := &Description{Reads: []string{}}
	r.object("v, name, release, version, reads, checks", func(key string) bool {
		switch key {
		case "v":
			d.V = int(r.integer(Version, Version))
		case "name":
			d.Name = r.name()
		case "release":
			d.Release = r.text()
			r.require(len(d.Release) <= MaxName, "at most 200 bytes")
		case "version":
			d.Version = int(r.integer(1, MaxVersion))
		case "checks":
			d.Checks = r.boolean()
		case "reads":
			r.array(func() { d.Reads = append(d.Reads, r.name()) })
			r.require(len(d.Reads) <= maxReads, "at most 1000 commands")
		default:
			return false
		}
		return true
	})
	r.require(d.V != 0 && d.Name != "" && d.Version != 0, "v, name and version")
	if err := r.finish(); err != nil {
		return nil, err
	}
	return d, nil
}

const maxReads = 1000
