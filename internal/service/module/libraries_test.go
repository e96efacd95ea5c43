package module_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/service/module"
)

const counter = "../../../sdk/assemblyscript/counter/counter.wasm"

func turn(state, command, message string) string {
	e := &contract.Entity{ID: "a", Epoch: 1, Turns: []contract.Turn{{Command: command, Message: []byte(message)}}}
	if state != "" {
		e.Version, e.State = 1, []byte(state)
	}
	return string(contract.AppendTurns(nil, "test", []*contract.Entity{e}))
}

// A Rust panic, an abort of AssemblyScript and the memory limit are faults that say what happened.
func TestLibrariesExplainTheirTraps(t *testing.T) {
	for language, panicText := range map[string]string{
		"rust": `^trap: .*index out of bounds.*lib\.rs:\d+`, "assemblyscript": "^trap: Index out of range",
	} {
		m := open(t, host.Options{Engine: host.Interpreter}, "../../../sdk/"+language+"/conformance/conformance.wasm",
			module.Limits{Memory: 512 << 10})
		for request, want := range map[string]string{
			turn("", "panic", "3"): panicText,
			turn("", "note", fmt.Sprintf("%q", strings.Repeat("x", 600<<10))): "^trap: .*out of memory",
		} {
			_, err := m.Call(t.Context(), []byte(request))
			var fault *contract.Fault
			require.ErrorAs(t, err, &fault, language)
			require.Regexp(t, want, fault.Text, language)
		}
	}
}

func TestCounter(t *testing.T) {
	m := open(t, host.Options{}, counter, module.Limits{})
	request := []byte(turn(`{"count":40}`, "add", "2"))
	require.JSONEq(t, `{"entities":[{"version":1,"state":{"count":42},"turns":[{"reply":42}]}]}`,
		call(t, m, string(request)))
	ctx := t.Context()
	require.LessOrEqual(t, testing.AllocsPerRun(20, func() { _, _ = m.Call(ctx, request) }), 2.0)
}

func BenchmarkCounter(b *testing.B) {
	m := open(b, host.Options{}, counter, module.Limits{})
	request := []byte(turn(`{"count":40}`, "add", "2"))
	for b.Loop() {
		if _, err := m.Call(b.Context(), request); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(m.Fuel())/float64(b.N), "fuel/op")
}
