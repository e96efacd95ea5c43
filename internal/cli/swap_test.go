package cli

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
)

// TestSwapWaits: strategy swap --wait ends well only once the strategy has decided, or is active and was not asked;
// why it failed is said.
func TestSwapWaits(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for seconds")
	}
	asked, before := "sha256:"+strings.Repeat("00", 32), "sha256:"+strings.Repeat("11", 32)
	view := func(digest string, state spec.StrategyState, f *spec.FailureView) spec.StrategyView {
		return spec.StrategyView{Type: "counter", Source: "mine.wasm", Digest: digest, State: state, LastFailure: f}
	}
	trap := &spec.FailureView{Digest: asked, Source: "mine.wasm", Verdict: "trap", Text: "unreachable"}
	worked := view(asked, spec.StrategyActive, nil)
	worked.Worked = true
	preparing := view(asked, spec.StrategyPreparing, nil)
	preparing.Idle = true // the module must still load
	idle := view(asked, spec.StrategyActive, nil)
	idle.Idle = true
	for _, tc := range []struct {
		name  string
		first spec.StrategyView
		then  spec.StrategyView
		limit string
		code  int
		out   string
	}{
		{"decided at last", preparing, worked, "1m", 0, "counter runs mine.wasm (sha256:000000000000…)\n"},
		{"active first", view(asked, spec.StrategyActive, nil), worked, "1m", 0,
			"counter runs mine.wasm (sha256:000000000000…)\n"},
		{"not asked", preparing, view(asked, spec.StrategyActive, nil), "700ms", 0,
			"counter runs mine.wasm (sha256:000000000000…), which has not decided anything yet\n"},
		{"nothing to decide", preparing, idle, "1h", 0,
			"counter runs mine.wasm (sha256:000000000000…), which has not decided anything yet\n"},
		{"its first call failed", preparing, view(asked, spec.StrategyActive, trap), "1m", 1,
			"drover: mine.wasm (sha256:000000000000…) is active, and its first call failed: trap: unreachable\nhint: "},
		{"it failed and the one before came back", preparing, view(before, spec.StrategyReverted, trap), "1m", 1,
			"drover: mine.wasm (sha256:000000000000…) failed, and counter runs mine.wasm (sha256:111111111111…) " +
				"again: trap: unreachable\nhint: "},
		{"the configuration failed and the one before came back", preparing, view(asked, spec.StrategyReverted,
			trap), "1m", 1, "again: trap: unreachable\n"},
		{"another swap", preparing, view(before, spec.StrategyActive, nil), "1m", 1,
			"drover: mine.wasm (sha256:000000000000…) is not active: counter runs mine.wasm " +
				"(sha256:111111111111…)\nhint: it was replaced meanwhile"},
		{"never", preparing, view(asked, spec.StrategyMissing, &spec.FailureView{Digest: asked,
			Verdict: "missing", Text: "no node has it"}), "700ms", 1, "is still missing after 700ms\n"},
	} {
		var polls atomic.Int64
		n := &httpapitest.Node{SwapView: &spec.SwapView{StrategyView: tc.first},
			OnStrategies: func() spec.StrategiesView {
				v := tc.then
				if polls.Add(1) == 1 && tc.code == 0 { // not at once
					v = tc.first
				}
				return spec.StrategiesView{Strategies: []spec.StrategyView{v}}
			}}
		server := httptest.NewServer(httpapi.New(config.Default().HTTP, n, "v1", slog.New(slog.DiscardHandler)))
		var out, errs bytes.Buffer
		code := run([]string{"strategy", "swap", "counter", "builtin:hash", "--address", server.URL, "--wait",
			tc.limit}, strings.NewReader(""), &out, &errs)
		server.Close()
		assert.Equal(t, tc.code, code, tc.name)
		assert.Contains(t, out.String()+errs.String(), tc.out, tc.name)
	}
}

// What is odd about a strategy that is taken all the same reaches whoever swaps it in, on stderr and in the JSON.
func TestSwapWarns(t *testing.T) {
	odd := problem.Finding{Rule: "config-unknown-key", Severity: "warning",
		Message: `leastshard ignores the setting "skop"`, Fix: "correct the key"}
	n := &httpapitest.Node{SwapView: &spec.SwapView{StrategyView: spec.StrategyView{Type: "counter",
		Source: "builtin:leastshard", Worked: true, State: spec.StrategyActive}, Warnings: []problem.Finding{odd}}}
	server := httptest.NewServer(httpapi.New(config.Default().HTTP, n, "v1", slog.New(slog.DiscardHandler)))
	defer server.Close()
	for _, line := range []string{"", "--json"} {
		var out, errs bytes.Buffer
		args := strings.Fields("strategy swap counter --address " + server.URL + " " + line)
		assert.Equal(t, 0, run(append(args, "--strategy-config", `{"skop":1}`), strings.NewReader(""), &out, &errs))
		assert.Equal(t, "drover: warning: config-unknown-key: leastshard ignores the setting \"skop\"\ndrover:   "+
			"fix: correct the key\n", errs.String())
		if line != "" {
			var v spec.SwapView
			require.NoError(t, json.Unmarshal(out.Bytes(), &v))
			assert.Equal(t, []problem.Finding{odd}, v.Warnings)
		}
	}
}
