//go:build unix

package pgtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// Bouncer is a PgBouncer in transaction mode. It hands out its server connections in turn, so a client that relies on
// the state of a session fails soon.
type Bouncer struct {
	URL string

	process *Server
}

const bouncerConfig = `[databases]
* = host=127.0.0.1 port=%d user=postgres
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
auth_type = any
pool_mode = transaction
server_round_robin = 1
server_login_retry = 1
`

// StartBouncer starts a PgBouncer in front of a server. It ends with the test, and is skipped like Start.
func StartBouncer(t testing.TB, to *Server) *Bouncer {
	t.Helper()
	program, err := exec.LookPath("pgbouncer")
	if err != nil {
		if program, err = exec.LookPath("/usr/sbin/pgbouncer"); err != nil {
			notInstalled(t, "pgbouncer")
		}
	}
	s := newServer(t)
	b := &Bouncer{URL: strings.Replace(to.URL, fmt.Sprint(":", to.port), fmt.Sprint(":", s.port), 1), process: s}
	file := b.configure(to)
	s.await(func() { s.spawn(s.command(program, file)) })
	return b
}

// Point sends new transactions to another server. Clients stay connected.
func (b *Bouncer) Point(to *Server) {
	b.configure(to)
	require.NoError(b.process.t, b.process.cmd.Process.Signal(syscall.SIGHUP))
}

func (b *Bouncer) configure(to *Server) (file string) {
	s := b.process
	file = filepath.Join(s.dir, "pgbouncer.ini")
	require.NoError(s.t, os.WriteFile(file, fmt.Appendf(nil, bouncerConfig, to.port, s.port), 0o600))
	if s.as != nil {
		require.NoError(s.t, os.Chown(file, int(s.as.Uid), int(s.as.Gid)))
	}
	return file
}
