package cli

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/cli/command"
)

// openTerminal returns a pseudoterminal, and what appears on its screen.
func openTerminal(t *testing.T) (terminal *os.File, screen *bufio.Reader) {
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skip("no pseudoterminals:", err)
	}
	t.Cleanup(func() { master.Close() })
	require.NoError(t, unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0))
	n, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	require.NoError(t, err)
	terminal, err = os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	t.Cleanup(func() { terminal.Close() })
	return terminal, bufio.NewReader(master)
}

// A reply is escaped on a terminal and exact in a pipe. The progress line keeps its own escape sequences.
func TestReplyOnTerminal(t *testing.T) {
	const reply = "\"a\u202eb\u009b2J\""
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		io.WriteString(w, reply)
	}))
	defer server.Close()
	terminal, screen := openTerminal(t)
	nextLine := func() string {
		line, err := screen.ReadString('\n')
		require.NoError(t, err)
		return line
	}
	for _, format := range []string{"--json=false", "--json"} {
		args := []string{"entity", "ask", "kv", "x", `{"get":true}`, "--address", server.URL, format}
		var pipe, stderr bytes.Buffer
		require.Equal(t, command.ExitOK, run(args, nil, &pipe, &stderr), "%s", &stderr)
		require.Equal(t, reply+"\n", pipe.String())
		require.Equal(t, command.ExitOK, run(args, nil, terminal, terminal))
		require.Equal(t, `"a\u202eb\u009b2J"`+"\r\n", nextLine())
	}

	command.ProgressOf(command.EscapeOnTerminal(terminal)).Draw("half")
	fmt.Fprintln(terminal)
	require.Contains(t, nextLine(), "\r\x1b[K")
}

// With docker exec -t or ssh -t, standard output is a terminal although the user has redirected it to a file.
func TestBackupStreamsRefuseTerminal(t *testing.T) {
	server := httptest.NewServer(handlerOf(&httpapitest.Node{Archive: archive(t)}))
	defer server.Close()
	terminal, _ := openTerminal(t)
	for _, verb := range []string{"backup", "restore"} {
		var stderr bytes.Buffer
		code := run([]string{"cluster", verb, "-", "--address", server.URL}, terminal, terminal, &stderr)
		require.Equal(t, command.ExitUsage, code, "%s: %s", verb, &stderr)
		require.Contains(t, stderr.String(), "is a terminal")
		require.Contains(t, stderr.String(), "leave out -t")
	}
}

func TestBackupToDeviceSuggestsDash(t *testing.T) {
	out, code := against(&httpapitest.Node{}, "cluster", "backup", os.DevNull)
	require.Equal(t, command.ExitFailure, code)
	require.Contains(t, out, "- for standard output")
}
