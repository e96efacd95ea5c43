package scenario

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/base/tomldoc"
	"github.com/droverhq/drover/internal/datamodel/contract"
)

// DefaultID is the entity of a step that names none.
const DefaultID = "a"

// Scenario is a sequence of steps that begins with no entities but the given ones.
type Scenario struct {
	Name string
	File string

	start time.Time
	stubs []Stub
	given []given
	steps []step
}

type given struct {
	Address // an empty Type is that of the service under test
	state   State
	entries entrySet
	place   string
}

// step runs a command, waits, or does neither, and then checks its expectations.
type step struct {
	Address
	command string
	message json.RawMessage
	wait    time.Duration
	expect  map[string]json.RawMessage // by the key in the file
	place   string                     // FILE:LINE:COLUMN
}

// Parse reads a scenario file. The error has the position of the first mistake.
func Parse(file, text string) ([]*Scenario, error) {
	text = strings.TrimPrefix(text, "\uFEFF")
	var values map[string]any
	if err := tomldoc.Decode(text, &values); err != nil {
		at, message, _ := tomldoc.Syntax(text, err)
		return nil, fmt.Errorf("%s:%d:%d: %s", file, at.Line, at.Col, message)
	}
	p := &parser{file: file, spots: tomldoc.Locate(text)}
	root := table{p, "", values}
	shared := Scenario{Name: strings.TrimSuffix(filepath.Base(file), ".toml"), File: file, start: DefaultStart}
	if !root.has("scenario") {
		root.only("name", "type", "start", "stub", "given", "step")
		s := root.scenario(shared, "")
		return []*Scenario{s}, p.err
	}
	root.only("type", "start", "stub", "given", "scenario")
	typ := root.setUp(&shared, "")
	var all []*Scenario
	for _, t := range root.tables("scenario") {
		t.only("name", "type", "start", "stub", "given", "step")
		t.require(t.has("name"), "", "a scenario needs a name")
		all = append(all, t.scenario(shared, typ))
	}
	root.require(len(all) > 0, "scenario", "there is no scenario: add [[scenario]]")
	return all, p.err
}

type parser struct {
	file  string
	spots map[string]tomldoc.Spot
	err   error
}

// table is a TOML table. Its methods record the first error in the parser, and return zero values after a mistake.
type table struct {
	*parser
	path   string
	values map[string]any
}

func (t table) place(key string) string {
	path := t.path
	if key != "" {
		path = tomldoc.Join(path, key)
	}
	for ; path != ""; path = tomldoc.Parent(path) {
		if spot, ok := t.spots[path]; ok {
			return fmt.Sprintf("%s:%d:%d", t.file, spot.Key.Line, spot.Key.Col)
		}
	}
	return t.file
}

func (t table) require(ok bool, key, format string, args ...any) {
	if !ok && t.err == nil {
		t.err = fmt.Errorf("%s: %s", t.place(key), fmt.Sprintf(format, args...))
	}
}

func (t table) has(key string) bool { return t.values[key] != nil }

func (t table) only(keys ...string) {
	for _, key := range slices.Sorted(maps.Keys(t.values)) {
		if !slices.Contains(keys, key) {
			t.require(false, key, "unknown key %q%s: want %s", key, tomldoc.DidYouMean(key, keys),
				strings.Join(keys, ", "))
		}
	}
}

// get returns the value of a key, or the zero value if it is absent.
func get[T any](t table, key, want string) T {
	v, ok := tomldoc.Normal(t.values[key]).(T)
	if !ok && t.has(key) {
		t.require(false, key, "%s must be %s, not %s", key, want, tomldoc.Describe(t.values[key]))
	}
	return v
}

func (t table) text(key string) string {
	s := get[string](t, key, "a string")
	t.require(s != "" || !t.has(key), key, "%s must not be empty", key)
	return s
}

func (t table) table(key string) table {
	return table{t.parser, tomldoc.Join(t.path, key), get[map[string]any](t, key, "a table")}
}

func (t table) tables(key string) (all []table) {
	for i, v := range get[[]any](t, key, "a list of tables") {
		values, ok := v.(map[string]any)
		t.require(ok, key, "%s must be a list of tables", key)
		all = append(all, table{t.parser, tomldoc.Index(tomldoc.Join(t.path, key), i), values})
	}
	return all
}

func (t table) duration(key string) time.Duration {
	d, err := ParseDuration(t.text(key))
	t.require(err == nil, key, "%s: %v", key, err)
	return d
}

// ParseDuration reads a length of simulated time.
func ParseDuration(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 || d%time.Millisecond != 0 {
		return 0, errors.New(`want a duration in whole milliseconds, such as "30m" or "48h"`)
	}
	return d, nil
}

// json returns the value of KEY or the JSON text of KEY_json, which can hold null, or nil if both are absent.
func (t table) json(key string) json.RawMessage {
	if textKey := key + "_json"; t.has(textKey) {
		text := []byte(t.text(textKey))
		t.require(json.Valid(text), textKey, "%s is not valid JSON", textKey)
		t.require(!t.has(key), key, "give %s or %s, not both", key, textKey)
		return text
	}
	if !t.has(key) {
		return nil
	}
	text, err := json.Marshal(tomldoc.Plain(t.values[key]))
	t.require(err == nil, key, "JSON cannot hold %s: it has no nan or inf", key)
	return text
}

// entries returns the value of entries or entries_json, or nil if both are absent.
func (t table) entries() (all entrySet) {
	const key = "entries"
	const want = "entries must have a table for each collection, such as entries.cards = { c1 = 5 }"
	text := t.json(key)
	if text == nil {
		return nil
	}
	err := json.Unmarshal(text, &all)
	t.require(err == nil && len(all) > 0, key, want)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		t.require(all[name] != nil, key, want)
		t.require(contract.IsCollectionName(name), key, "%.80q is not the name of a collection: want %s", name,
			contract.CollectionNameRule)
		for k := range all[name] { // unordered: each has the same error
			t.require(contract.IsKey(k), key, "a key of %s must be %s", name, contract.KeyRule)
		}
	}
	return all
}

// setUp reads the keys that a file can share among its scenarios, and returns the type of the steps.
func (t table) setUp(s *Scenario, typ string) string {
	typ = cmp.Or(t.text("type"), typ)
	if t.has("start") {
		start := get[time.Time](t, "start", "a date and time, such as 2030-01-01T09:00:00Z")
		if strings.HasSuffix(start.Location().String(), "-local") { // the machine's zone must not matter
			_, offset := start.Zone()
			start = start.Add(time.Duration(offset) * time.Second)
		}
		s.start = start.UTC().Truncate(time.Millisecond)
	}
	s.stubs, s.given = slices.Clone(s.stubs), slices.Clone(s.given)
	for _, stub := range t.tables("stub") {
		s.stubs = append(s.stubs, stub.stub())
	}
	for _, g := range t.tables("given") {
		g.only("type", "id", "version", "state", "state_json", "entries", "entries_json")
		version := get[int64](g, "version", "an integer")
		g.require(!g.has("version") || version >= 1 && version <= contract.MaxVersion, "version",
			"version must be from 1 to %d", contract.MaxVersion)
		state := State{int(version), g.json("state")}
		g.require(state.JSON != nil, "", "a given entity needs a state")
		s.given = append(s.given, given{g.address(typ), state, g.entries(), g.place("")})
	}
	return typ
}

func (t table) address(typ string) Address {
	return Address{cmp.Or(t.text("type"), typ), cmp.Or(t.text("id"), DefaultID)}
}

func (t table) stub() Stub {
	t.only("effect", "type", "command", "value", "value_json", "refused")
	s := Stub{Effect: t.text("effect"), Type: t.text("type"), Command: t.text("command")}
	if s.Answer.Value = t.json("value"); t.has("refused") {
		s.Answer.Refused = &contract.Refusal{Code: t.text("refused"), Text: t.text("refused")}
	}
	t.require(t.has("effect") != t.has("type") && (t.has("type") || !t.has("command")), "",
		"a stub needs either effect, or type and optionally command")
	t.require((s.Answer.Value == nil) != (s.Answer.Refused == nil), "", "a stub needs either value or refused")
	return s
}

func (t table) scenario(s Scenario, typ string) *Scenario {
	s.Name, typ = cmp.Or(t.text("name"), s.Name), t.setUp(&s, typ)
	expects := false
	for _, st := range t.tables("step") {
		s.steps = append(s.steps, st.step(typ))
		expects = expects || len(s.steps[len(s.steps)-1].expect) > 0
	}
	t.require(expects, "", "the scenario expects nothing: add a step with expect")
	return &s
}

func (t table) step(typ string) step {
	t.only("type", "id", "command", "message", "message_json", "wait", "expect")
	s := step{Address: t.address(typ), command: t.text("command"), message: t.json("message"), place: t.place("")}
	if t.has("wait") {
		s.wait = t.duration("wait")
	}
	t.require(!t.has("command") || !t.has("wait"), "wait", "a step has a command or a wait: make two steps")
	t.require(t.has("command") || s.message == nil, "message", "a message needs a command")
	if s.message == nil {
		s.message = json.RawMessage("{}")
	}
	s.expect = t.table("expect").expectations(t.has("command"))
	t.require(t.has("command") || t.has("wait") || len(s.expect) > 0, "", "a step needs command, wait or expect")
	return s
}

// outcomes are the expectations about how a command ends.
var outcomes = []string{"reply", "refused", "bad", "failed"}

// expectations returns each expectation as JSON, in the form that step.observe gives.
func (t table) expectations(hasCommand bool) map[string]json.RawMessage {
	t.only("reply", "reply_json", "refused", "bad", "failed", "state", "state_json", "exists", "alarms", "sends",
		"tells", "effects", "log", "log_json", "entries", "entries_json")
	all := map[string]json.RawMessage{"reply": t.json("reply"), "state": t.json("state"), "log": t.json("log")}
	if entries := t.entries(); entries != nil {
		all["entries"] = jsonOf(entries)
	}
	if t.has("refused") {
		all["refused"] = jsonOf(t.text("refused"))
	}
	for _, key := range []string{"bad", "failed", "exists"} {
		if t.has(key) {
			value := get[bool](t, key, "true or false")
			t.require(value || key == "exists", key, "%s can only be true: leave it out", key)
			all[key] = jsonOf(value)
		}
	}
	if t.has("alarms") {
		alarms, due := t.table("alarms"), map[string]string{}
		for _, name := range slices.Sorted(maps.Keys(alarms.values)) {
			due[name] = alarms.duration(name).String()
		}
		all["alarms"] = jsonOf(due)
	}
	all["sends"] = t.work("sends", "type", "id", "command", "then")
	all["tells"] = t.work("tells", "type", "id", "command")
	all["effects"] = t.work("effects", "name", "then")
	maps.DeleteFunc(all, func(_ string, v json.RawMessage) bool { return v == nil })
	ends := slices.DeleteFunc(slices.Clone(outcomes), func(key string) bool { return all[key] == nil })
	t.require(len(ends) <= 1, "", "expect only one of %s", strings.Join(outcomes, ", "))
	t.require(len(ends) == 0 || hasCommand, "", "expect.%s needs a command", strings.Join(ends, ""))
	return all
}

// work reads a list of expected Sends, tells or effects, each with a message and the given keys.
func (t table) work(key string, keys ...string) json.RawMessage {
	if !t.has(key) {
		return nil
	}
	list := []map[string]any{}
	for _, item := range t.tables(key) {
		item.only(slices.Concat(keys, []string{"message", "message_json"})...)
		fields := map[string]any{}
		for _, k := range keys {
			if item.has(k) {
				fields[k] = item.text(k)
			}
		}
		if message := item.json("message"); message != nil && t.err == nil {
			fields["message"] = message
		}
		list = append(list, fields)
	}
	return jsonOf(list)
}
