package conformance_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable/service"
	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/service/remote"
	"github.com/droverhq/drover/internal/testkit/conformance"
)

// TestMain lets the test binary be the process of the Go service. The parallel tests mostly wait, so more run at once
// than there are processors, unless the command line says otherwise.
func TestMain(m *testing.M) {
	if os.Getenv("CONFORMANCE_SERVE") == "" {
		if err := flag.Set("test.parallel", strconv.Itoa(3*runtime.GOMAXPROCS(0))); err != nil {
			panic(err)
		}
		os.Exit(m.Run())
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := service.ListenAndServe(ctx, conformance.Kind()); err != nil {
		panic(err)
	}
}

// After SIGTERM a service starts no effect, serves turns while one is running, and then ends. Before that it
// listens a little longer, so that an effect which has waited for the last one's slot is refused and loses no attempt.
func TestServicesStopGracefully(t *testing.T) {
	for language, command := range map[string][]string{
		"go":         {os.Args[0]},
		"typescript": {"node", "../typescript/conformance/service.js"},
		"python":     {"python3", "-B", "../python/conformance/service.py"},
	} {
		t.Run(language, func(t *testing.T) {
			if *target != "" || language != "go" && os.Getenv("ALL_LANGUAGES") == "" {
				t.Skip("-service is set, or ALL_LANGUAGES is not")
			}
			cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
			cmd.Env = append(os.Environ(), "CONFORMANCE_SERVE=1", "HOST=", "PORT=0", "DROVER_SECRET_FILE=")
			out, err := cmd.StdoutPipe()
			require.NoError(t, err)
			require.NoError(t, cmd.Start())
			var url string
			_, err = fmt.Fscanf(out, "listening on %s\n", &url)
			require.NoError(t, err)
			code, err := remote.New(remote.Config{URL: url})
			require.NoError(t, err)
			defer code.Close()

			_, err = code.Call(t.Context(), effect("added-later", "k-0"))
			require.ErrorAs(t, err, new(contract.NotRunError), "an older replica must not use up an attempt")
			status, _ := errors.AsType[*remote.StatusError](err)
			require.True(t, status != nil && status.UnknownEffect(), "a removed effect must be recognised: %v", err)

			running, finish := context.WithCancel(t.Context())
			defer finish()
			go code.Call(running, effect("wait", "k-1"))
			awaitHandlers(t, code, "1")
			require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
			refuses := func() bool {
				_, err := code.Call(t.Context(), effect("waiting", "k-2"))
				status, ok := errors.AsType[*remote.StatusError](err)
				return ok && status.Code == http.StatusServiceUnavailable && status.Cause == reason.Stopping &&
					errors.As(err, new(contract.NotRunError))
			}
			require.Eventually(t, refuses, patient, 10*time.Millisecond)

			code.CloseIdle()
			turns := []*contract.Entity{{ID: "a", Turns: []contract.Turn{{Command: "get"}}}}
			_, err = code.Call(t.Context(), contract.AppendTurns(nil, "conformance", turns))
			require.NoError(t, err)

			finished := time.Now()
			finish()
			require.Eventually(t, func() bool { return !refuses() }, patient, 10*time.Millisecond)
			// A stall of either process can only lengthen this time.
			require.Greater(t, time.Since(finished), 200*time.Millisecond, "the service has stopped refusing too soon")
			require.NoError(t, cmd.Wait())
		})
	}
}
