package scenario_test

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable/service"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/service/scenario"
	"github.com/droverhq/drover/internal/testkit/conformance"
)

type codeFunc func(request []byte) ([]byte, error)

func (f codeFunc) Call(_ context.Context, request []byte) ([]byte, error) { return f(request) }

// services returns the conformance service under the types "main" and "other". wrap may change its behaviour.
func services(t *testing.T, wrap func(codeFunc) codeFunc) map[string]*scenario.Service {
	handler, err := service.NewHandler(conformance.Kind(), service.WithLogger(slog.New(slog.DiscardHandler)))
	require.NoError(t, err)
	code := codeFunc(func(request []byte) ([]byte, error) {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(request)))
		return w.Body.Bytes(), nil
	})
	description, err := scenario.Describe(t.Context(), code, "main")
	require.NoError(t, err)
	if wrap != nil {
		code = wrap(code)
	}
	s := &scenario.Service{Code: code, Description: description}
	return map[string]*scenario.Service{"main": s, "other": s}
}

func play(t *testing.T, all map[string]*scenario.Service, text string) ([]*scenario.Record, error) {
	scenarios, err := scenario.Parse("t.toml", text)
	require.NoError(t, err)
	return scenarios[0].Play(t.Context(), all, "main")
}

func TestScenariosPass(t *testing.T) {
	text, err := os.ReadFile("testdata/conformance.toml")
	require.NoError(t, err)
	scenarios, err := scenario.Parse("conformance.toml", string(text))
	require.NoError(t, err)
	all := services(t, nil)
	for _, s := range scenarios {
		records, err := s.Play(t.Context(), all, "main")
		assert.NoError(t, err, s.Name)
		assert.NoError(t, scenario.Repeat(t.Context(), all, records), s.Name)
		assert.NoError(t, scenario.Batch(t.Context(), all, records), s.Name)
	}
}

func TestExpectationsFail(t *testing.T) {
	for step, want := range map[string]string{
		`command = "add", message = 9007199254740993, expect.reply = 9007199254740992`: "got: reply 9007199254740993",
		`command = "refuse", expect.refused = "yes"`:                                   `got: refused "no"`,
		`command = "refuse", expect.exists = false`:                                    "want: a reply",
		`command = "fail", expect.bad = true`:                                          "got: failed: boom",
		`command = "get", expect.failed = true`:                                        "want: failed",
		`expect.state_json = "null"`:                                                   "got: none",
		`expect.exists = true`:                                                         "t.toml:1:9: step 1: main/a",
		`wait = "1s", expect.alarms.ring = "1s"`:                                       "got: {}",
		`command = "tell", message = "b", expect.tells = [{ id = "c" }]`:               `got: [{"id":"b"}]`,
		`command = "send", message = "b", expect.sends = []`:                           `"then":"sent"`,
		`type = "third", expect.exists = false`:                                        "--with",
	} {
		_, err := play(t, services(t, nil), "step = [{ "+step+" }]")
		assert.ErrorContains(t, err, want)
	}
	_, err := play(t, services(t, nil), `stub = [{ effect = "charge", value = "text" }]
step = [{ command = "charge", message = 1, expect.exists = false }]`)
	assert.ErrorContains(t, err, "main/a: answer sent: bad: ")
	_, err = play(t, services(t, nil), "given = [{ version = 3, state = 1 }]\nstep = [{ expect.exists = true }]")
	assert.ErrorContains(t, err, "has version 3")
}

func TestWrongResultsFail(t *testing.T) {
	for result, want := range map[string]string{
		`"version":2,"state":1,"turns":[{"reply":1}]`: "described as a read",
		`"version":1,"state":1,"turns":[{"reply":1}]`: "describes version 2",
		`"version":2,"state":1,"turns":[{"bad":""}]`:  "was not kept",
		`"turns":[{"reply":1,"sned":[]}]`:             "unknown key",
	} {
		all := services(t, func(codeFunc) codeFunc {
			return func([]byte) ([]byte, error) { return []byte(`{"entities":[{` + result + `}]}`), nil }
		})
		_, err := play(t, all, `step = [{ command = "get", expect.reply = 1 }]`)
		assert.ErrorContains(t, err, want)
	}
}

func TestALoopEnds(t *testing.T) {
	all := services(t, func(codeFunc) codeFunc {
		return func([]byte) ([]byte, error) {
			return []byte(`{"entities":[{"turns":[{"reply":1,"alarms":{"again":{"at":0}}}]}]}`), nil
		}
	})
	_, err := play(t, all, `step = [{ command = "go", expect.reply = 1 }]`)
	assert.ErrorContains(t, err, "10000 turns")
}

func TestBatches(t *testing.T) {
	const steps = `step = [{ command = "add", message = 1 }, { command = "note", message = "x", expect.reply = 1 },
{ command = "note", id = "b", message = "y" }]`
	batched := func(change func(*contract.Request) error) error {
		all := services(t, func(next codeFunc) codeFunc {
			return func(body []byte) ([]byte, error) {
				var r contract.Request
				require.NoError(t, json.Unmarshal(body, &r))
				if len(r.Entities[0].Turns) > 1 {
					require.Len(t, r.Entities, 2)
					if err := change(&r); err != nil {
						return nil, err
					}
				}
				return next(contract.AppendTurns(nil, r.Type, r.Entities))
			}
		})
		records, err := play(t, all, steps)
		require.NoError(t, err)
		return scenario.Batch(t.Context(), all, records)
	}
	assert.NoError(t, batched(func(r *contract.Request) error {
		r.Entities[0].Turns = r.Entities[0].Turns[:1]
		return nil
	}), "a service may answer only the first turns")
	assert.NoError(t, batched(func(*contract.Request) error { return &contract.Fault{Text: "out of fuel"} }))
	assert.ErrorContains(t, batched(func(r *contract.Request) error {
		r.Entities[1].Turns[0].Message = r.Entities[0].Turns[1].Message
		return nil
	}), "main/b: note: the state differs")
}

func TestInvalidFiles(t *testing.T) {
	for text, want := range map[string]string{
		"":                             "t.toml: the scenario expects nothing",
		"step = [":                     "t.toml:1:",
		"scenario = []":                "there is no scenario",
		"[[scenario]]":                 "needs a name",
		"step = 1":                     "must be a list of tables",
		"start = 1":                    "must be a date",
		"[[step]]\nexpect.repyl = 1":   `t.toml:2:1: unknown key "repyl" (did you mean`,
		"[[step]]\nexpect.reply = 1":   "needs a command",
		"[[step]]\nwait = \"soon\"":    "want a duration",
		"[[step]]\nmessage = nan":      "JSON cannot hold",
		"[[step]]\nmessage_json = '{'": "not valid JSON",
		"[[stub]]\neffect = 'e'":       "either value or refused",
		"[[given]]\nid = 'a'":          "needs a state",

		"[[step]]\nexpect.sends = [{ message_json = '{' }]": "not valid JSON",
	} {
		_, err := scenario.Parse("t.toml", text)
		assert.ErrorContains(t, err, want, text)
	}
}

func TestDocumentedScenariosParse(t *testing.T) {
	page, err := os.ReadFile("../../../docs/services/testing.md")
	require.NoError(t, err)
	blocks := regexp.MustCompile("(?s)```toml\n(.*?)```").FindAllSubmatch(page, -1)
	require.NotEmpty(t, blocks)
	for _, block := range blocks {
		_, err := scenario.Parse("testing.md", string(block[1]))
		assert.NoError(t, err)
	}
}

func TestEqualJSON(t *testing.T) {
	for _, c := range []struct {
		a, b  string
		equal bool
	}{
		{`{"a":1,"b":[100,"é"]}`, `{"b":[1.0E+2,"\u00e9"], "a":1.0}`, true},
		{"0.05", "5e-2", true}, {"-0", "0.0", true}, {"-1", "1", false}, {"10", "1", false}, {`"1"`, "1", false},
		{`{"a":null}`, `{"b":null}`, false}, {"[]", "{}", false}, {"null", "[]", false}, {"", "null", false},
	} {
		assert.Equal(t, c.equal, scenario.EqualJSON([]byte(c.a), []byte(c.b)), "%s and %s", c.a, c.b)
	}
}

func FuzzParse(f *testing.F) {
	f.Add("[[step]]\ncommand = 'a'\nexpect = { reply = 1, sends = [{ message = 1979-05-27 }], alarms.x = '1s' }")
	f.Fuzz(func(_ *testing.T, text string) { _, _ = scenario.Parse("t.toml", text) })
}
