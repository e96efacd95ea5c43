package scenario

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/datamodel/contract"
)

// Play runs the scenario one turn a call, and returns the turns. typ is the type of steps that name none. The error
// describes the first step that has failed.
func (s *Scenario) Play(ctx context.Context, services map[string]*Service, typ string) ([]*Record, error) {
	w := &World{Services: services, Stubs: s.stubs, Now: s.start}
	resolve := func(a *Address) error {
		if a.Type = cmp.Or(a.Type, typ); services[a.Type] == nil {
			return fmt.Errorf("there is no service for the type %q, only for %s: add one with --with, or rename "+
				"the type with --type", a.Type, strings.Join(slices.Sorted(maps.Keys(services)), ", "))
		}
		return nil
	}
	for _, g := range s.given {
		err := resolve(&g.Address)
		if err == nil {
			g.state.Version = cmp.Or(g.state.Version, services[g.Type].Description.Version)
			err = w.Store(g.Address, g.state)
		}
		if err == nil {
			err = w.entity(g.Address).entries.seed(g.entries)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", g.place, err)
		}
	}
	for i, st := range s.steps {
		err := resolve(&st.Address)
		if err == nil {
			err = st.play(ctx, w)
		}
		if err != nil {
			return w.Records, fmt.Errorf("%s: step %d: %w", st.place, i+1, err)
		}
	}
	return w.Records, nil
}

func (s *step) play(ctx context.Context, w *World) (err error) {
	before := len(w.Records)
	if s.command != "" {
		err = w.Ask(ctx, s.Address, s.command, s.message)
	} else {
		err = w.Wait(ctx, s.wait)
	}
	if err != nil {
		return err
	}
	records := w.Records[before:]
	caused := records
	if s.command != "" {
		if err := s.checkOutcome(records[0]); err != nil {
			return err
		}
		caused = records[1:]
	}
	for _, r := range caused {
		if r.Outcome.Bad != nil || r.Outcome.Failed != nil {
			return fmt.Errorf("%s: %s", r, Summary(&r.Outcome))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(s.expect)) {
		if slices.Contains(outcomes, key) {
			continue
		}
		if got := s.observe(key, w, records); !EqualJSON(got, s.expect[key]) {
			return fmt.Errorf("%s: expect.%s\nwant: %s\n got: %s", s.Address, key, shown(s.expect[key]), shown(got))
		}
	}
	return nil
}

// checkOutcome checks how the step's command has ended. Without an expectation it must have a reply.
func (s *step) checkOutcome(r *Record) error {
	o, want, ok := &r.Outcome, "a reply", r.Outcome.Reply != nil
	switch e := s.expect; {
	case e["reply"] != nil:
		want, ok = "reply "+shown(e["reply"]), EqualJSON(o.Reply, e["reply"])
	case e["refused"] != nil:
		want, ok = "refused "+shown(e["refused"]), o.Refused != nil && EqualJSON(jsonOf(o.Refused.Code), e["refused"])
	case e["bad"] != nil:
		want, ok = "bad", o.Bad != nil
	case e["failed"] != nil:
		want, ok = "failed", o.Failed != nil
	}
	if ok {
		return nil
	}
	return fmt.Errorf("%s\nwant: %s\n got: %s", r, want, Summary(o))
}

// observe returns what an expectation is compared with.
func (s *step) observe(key string, w *World, records []*Record) json.RawMessage {
	e := w.entity(s.Address)
	switch key {
	case "state":
		return e.state.JSON
	case "entries":
		return e.entries.observe(s.expect[key])
	case "log":
		values := []json.RawMessage{}
		for _, entry := range e.log.entries {
			values = append(values, entry.Value)
		}
		return jsonOf(values)
	case "exists":
		return jsonOf(e.state.JSON != nil)
	case "alarms":
		due := map[string]string{}
		for name, a := range e.alarms { // unordered: a map again
			due[name] = time.UnixMilli(a.At).Sub(w.Now).String()
		}
		return jsonOf(due)
	}
	work := []any{}
	for _, r := range records {
		if r.Address == s.Address {
			o := &r.Outcome
			work = append(work, map[string][]any{"sends": anys(o.Sends), "tells": anys(o.Tells),
				"effects": anys(o.Effects)}[key]...)
		}
	}
	return onlyStated(jsonOf(work), s.expect[key])
}

func anys[T any](list []T) (all []any) {
	for _, v := range list {
		all = append(all, v)
	}
	return all
}

// onlyStated removes from each object in the list got the keys that its counterpart in want lacks.
func onlyStated(got, want json.RawMessage) json.RawMessage {
	var have, stated []map[string]json.RawMessage
	if json.Unmarshal(got, &have) != nil || json.Unmarshal(want, &stated) != nil || len(have) != len(stated) {
		return got
	}
	for i := range have {
		maps.DeleteFunc(have[i], func(key string, _ json.RawMessage) bool { return stated[i][key] == nil })
	}
	return jsonOf(have)
}

// Summary says in one line how a turn has ended.
func Summary(o *contract.Outcome) string {
	switch {
	case o.Refused != nil:
		return fmt.Sprintf("refused %q: %s", o.Refused.Code, o.Refused.Text)
	case o.Bad != nil:
		return "bad: " + *o.Bad
	case o.Failed != nil:
		return "failed: " + *o.Failed
	}
	return "reply " + shown(o.Reply)
}

// maxShown bounds a value in a report.
const maxShown = 2000

func shown(value json.RawMessage) string {
	if value == nil {
		return "none"
	}
	text := string(jsonOf(value))
	if len(text) > maxShown {
		return strings.ToValidUTF8(text[:maxShown], "") + "…"
	}
	return text
}
