package contract

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

const full = `{"entities":[{"version":2,"state":{"n":9007199254740993},"turns":[
	{"reply":null,"alarms":{"a":{"at":1.8e12,"message":[1]},"b":null},
	 "sends":[{"type":"t","id":"i","command":"c","message":1,"then":"n"}],
	 "tells":[{"type":"t","id":"i","command":"c"}],"effects":[{"name":"e","message":2,"then":"n"}]},
	{"refused":{"code":"no"},"keep":true,"delete":true}]},{"turns":[{"bad":"é"}]}]}`

// asked is a request for two entities with two turns each.
var asked = []*Entity{{Turns: make([]Turn, 2)}, {Turns: make([]Turn, 2)}}

func TestDecodeResults(t *testing.T) {
	results, invalid, err := DecodeResults([]byte("\uFEFF"+full+"\n"), asked)
	require.NoError(t, err)
	require.Nil(t, invalid)
	require.Equal(t, []*Result{
		{Version: 2, State: []byte(`{"n":9007199254740993}`), Turns: []Outcome{{
			Reply:   null,
			Alarms:  map[string]*Alarm{"a": {At: 1_800_000_000_000, Message: []byte("[1]")}, "b": nil},
			Sends:   []Send{{Type: "t", ID: "i", Command: "c", Message: []byte("1"), Then: "n"}},
			Tells:   []Send{{Type: "t", ID: "i", Command: "c", Message: null}},
			Effects: []Effect{{Name: "e", Message: []byte("2"), Then: "n"}},
		}, {Refused: &Refusal{Code: "no", Text: "no"}, Keep: true, Delete: true}}},
		{Turns: []Outcome{{Bad: new("é")}}},
	}, results)
}

var invalidAnswers = map[string]string{
	``:                                    "$: want an object",
	"{\"entities\":[\"\xff\",1]}":         "$: want UTF-8",
	`{}`:                                  "$.entities: want 2 entities",
	`{"entities":[{}]}`:                   "$.entities: want 2 entities",
	`{"entities":[{},{},{}]}`:             "$.entities[2]: want 2 entities",
	`{"entities":[{"turns":[`:             "$.entities[0]: want valid JSON",
	`{"entities":[{}`:                     "$: want one valid JSON value",
	`{"entities":[{},{}]} {}`:             "$: want one valid JSON value",
	`{"entities":[{},{}],"entities":[]}`:  "$.entities: want each key once",
	`{"entities":[{},{}],"\u001b[2J":[]}`: `$."\x1b[2J": unknown key`,
}

func TestInvalidAnswers(t *testing.T) {
	for body, want := range invalidAnswers {
		_, _, err := DecodeResults([]byte(body), asked)
		require.ErrorContains(t, err, want, body)
	}
}

func turn(members string) string { return `{"turns":[{` + members + `}]}` }

var invalidParts = map[string]string{
	`{"need":[{"collection":"c"}]}`:                     ".need[0]: want a collection, and either",
	`{"need":[{"collection":"c","limit":1}],"state":1}`: ": want need alone",
	turn(`"reply":1,"writes":[["c","k"],["c","k",1]]`):  ".turns[0].writes: want each key once",
	turn(`"reply":1,"writes":[["c","\ud800",1]]`):       ".turns[0].writes[0][1]: want a key",
	turn(`"reply":1,"writes":[["c\u0000","k",1]]`):      ".turns[0].writes[0][0]: want the name",

	`null`:         ": want an object",
	`{"turns":[]}`: ": want turns",
	`{"state":"secret","turns":[{"reply":1}]}`:          ": want the version",
	`{"version":"secret"}`:                              ".version: want an integer",
	`{"version":0}`:                                     ".version: want an integer from 1",
	`{"turns":[{"reply":1},{"reply":1},{"reply":1}]}`:   ".turns[2]: want at most 2",
	`{"turns":[{"reply":1,"delete":true},{"reply":1}]}`: ".turns[1]: want no outcome after",

	turn(``):                                        ".turns[0]: want exactly one of",
	turn(`"reply":1,"failed":""`):                   ".turns[0]: want exactly one of",
	turn(`"reply":1,"sneds":["secret"]`):            ".turns[0].sneds: unknown key",
	turn(`"reply":1,"keep":true`):                   ".turns[0]: want keep only with refused",
	turn(`"reply":1,"delete":1`):                    ".turns[0].delete: want true or false",
	turn(`"refused":{"text":"secret"}`):             ".turns[0].refused: want a code",
	turn(`"refused":{"code":"a"},"delete":true`):    ".turns[0]: want alarms, sends",
	turn(`"reply":1,"alarms":{"a":{}}`):             ".turns[0].alarms.a: want at",
	turn(`"reply":1,"alarms":{"a":{"at":0.5}}`):     ".turns[0].alarms.a.at: want an integer",
	turn(`"reply":1,"alarms":{"a":{"at":1e19}}`):    ".turns[0].alarms.a.at: want an integer",
	turn(`"reply":1,"alarms":{"a":null,"a":null}`):  ".turns[0].alarms.a: want each alarm once",
	turn(`"reply":1,"effects":[{"name":"\ud800"}]`): ".turns[0].effects[0].name: want a name",
	turn(`"reply":1,"tells":[{"then":"a"}]`):        ".turns[0].tells[0].then: unknown key",
	turn(`"reply":1,"sends":[{"id":"\ud800"}]`):     ".turns[0].sends[0].id: want valid Unicode",

	turn(`"reply":1,"sends":[{"type":"a","command":"b"}]`): ".turns[0].sends[0]: want type, id and command",
}

func withPart(part string) []byte {
	return []byte(`{"entities":[` + turn(`"reply":1`) + "," + part + "]}")
}

// An invalid part fails its own entity only, and the error quotes no value.
func TestInvalidParts(t *testing.T) {
	for part, want := range invalidParts {
		results, invalid, err := DecodeResults(withPart(part), asked)
		require.NoError(t, err, part)
		require.NotNil(t, invalid, part)
		require.NoError(t, invalid[0], part)
		require.Equal(t, "1", string(results[0].Turns[0].Reply))
		require.ErrorContains(t, invalid[1], "$.entities[1]"+want, part)
		require.NotContains(t, invalid[1].Error(), "secret")
		require.Equal(t, Failure(invalid[1].Error()), results[1])
	}
}

func TestDecodeAnswerAndDescription(t *testing.T) {
	a, err := DecodeAnswer([]byte(`{"value":null}`))
	require.NoError(t, err)
	require.Equal(t, Answer{Value: null}, a)
	for _, body := range []string{`{}`, `{"value":1,"refused":{"code":"a"}}`, `{"reply":1}`, `{"value":1`} {
		_, err := DecodeAnswer([]byte(body))
		require.Error(t, err, body)
	}

	d, err := DecodeDescription([]byte(`{"v":1,"name":"a","release":"r","version":3,"reads":["get"]}`))
	require.NoError(t, err)
	require.Equal(t, &Description{V: 1, Name: "a", Release: "r", Version: 3, Reads: []string{"get"}}, d)
	for _, body := range []string{`{"v":2,"name":"a","version":1}`, `{"v":1,"name":"a"}`, `{"v":1,"version":1}`,
		`{"v":1,"name":"a","version":1,"reads":null}`} {
		_, err := DecodeDescription([]byte(body))
		require.Error(t, err, body)
	}
}

// Whatever is accepted is valid JSON and keeps the rules on which the runtime relies. Errors are safe to print.
func FuzzDecode(f *testing.F) {
	f.Add([]byte(full))
	f.Add(withPart(`{"need":[{"collection":"c","keys":["k"]},{"collection":"c","from":"a","limit":2}]}`))
	f.Add(withPart(turn(`"failed":"\ud800"`)))
	f.Add([]byte(`{"v":1,"name":"a","release":"\ud800","version":1,"reads":["get"]}`))
	for body := range invalidAnswers {
		f.Add([]byte(body))
	}
	for part := range invalidParts {
		f.Add(withPart(part))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		valid := json.Valid(bytes.TrimPrefix(body, []byte("\uFEFF")))
		check := func(err error) {
			if err == nil {
				require.True(t, valid)
			} else {
				require.True(t, utf8.ValidString(err.Error()) && !strings.ContainsFunc(err.Error(), unicode.IsControl))
			}
		}
		_, err := DecodeAnswer(body)
		check(err)
		d, err := DecodeDescription(body)
		if check(err); err == nil {
			require.True(t, utf8.ValidString(d.Name) && utf8.ValidString(d.Release))
		}
		results, invalid, err := DecodeResults(body, asked)
		if check(err); err != nil {
			return
		}
		for _, err := range invalid {
			check(err)
		}
		encoded, err := json.Marshal(Results{results})
		require.NoError(t, err)
		again, invalid, err := DecodeResults(encoded, asked)
		require.NoError(t, err)
		require.Nil(t, invalid)
		for i, r := range results {
			require.Len(t, again[i].Turns, len(r.Turns))
			for j, o := range r.Turns {
				require.Equal(t, o.Failed, again[i].Turns[j].Failed)
				require.Equal(t, o.Refused, again[i].Turns[j].Refused)
				require.True(t, o.Commits() || !o.HasWork())
			}
		}
	})
}

// The node's encoder and the json tags, which services in Go use, agree.
func TestAppend(t *testing.T) {
	odd := "\"\\\n\x00é<"
	entities := []*Entity{
		{ID: odd, Epoch: 1<<64 - 1, Version: 2, State: []byte(`{"a":1}`), Turns: []Turn{
			{Alarm: odd, Message: null, Now: -1}, {Command: "c", Message: []byte("[1]"), Now: 5, Key: odd},
		}},
		{ID: "new", Turns: []Turn{{Answer: "a", Message: null}}},
	}
	for body, want := range map[string]Request{
		string(AppendTurns(nil, "t", entities)): {Op: OpTurns, Entities: entities},
		string(AppendDescribe(nil, "t")):        {Op: OpDescribe, Checks: true},

		string(AppendEffect(nil, "t", odd, "n", nil, "k")): {Op: OpEffect, ID: odd, Name: "n", Message: null, Key: "k"},
	} {
		var have Request
		require.NoError(t, json.Unmarshal([]byte(body), &have))
		want.V, want.Type = Version, "t"
		require.Equal(t, want, have)
	}
}
