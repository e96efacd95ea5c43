//go:build unix

package pgtest

import (
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Pair is a primary with a synchronous streaming replica. The two servers keep their ports and change roles.
type Pair struct {
	Primary, Replica *Server
	URL              string // names both servers
}

// StartPair starts a pair that ends with the test.
func StartPair(t testing.TB) *Pair {
	t.Helper()
	p := &Pair{Primary: Start(t), Replica: newServer(t)}
	p.URL = fmt.Sprintf("postgres://postgres@127.0.0.1:%d,127.0.0.1:%d/postgres?sslmode=disable",
		p.Primary.port, p.Replica.port)
	p.Primary.set("synchronous_standby_names", "*") // replicas inherit it, so no primary ever commits alone
	p.Rebuild()
	return p
}

func (s *Server) set(name, value string) {
	s.t.Helper()
	s.SQL(fmt.Sprintf("ALTER SYSTEM SET %s = '%s'", name, value))
	s.SQL("SELECT pg_reload_conf()")
}

// Await waits until a query returns true.
func (s *Server) Await(query string) {
	s.t.Helper()
	for till := time.Now().Add(patience); s.SQL(query) != "t"; time.Sleep(20 * time.Millisecond) {
		require.True(s.t, time.Now().Before(till), "never true: %s", query)
	}
}

// Demote makes the server's sessions read-only, and leaves them connected.
func (s *Server) Demote() { s.set("default_transaction_read_only", "on") }

// Crash ends the server and its sessions at once. Unlike Kill, it leaves no session that could still answer.
func (s *Server) Crash() {
	s.signal(syscall.SIGQUIT)
	s.Kill()
}

// Promote makes the replica the primary. Its commits wait for Rebuild.
func (p *Pair) Promote() {
	p.Replica.t.Helper()
	require.Equal(p.Replica.t, "t", p.Replica.SQL("SELECT pg_promote()"))
	p.Primary, p.Replica = p.Replica, p.Primary
}

// Rebuild replaces the replica with a new copy of the primary, and waits until it is synchronous.
func (p *Pair) Rebuild() {
	r := p.Replica
	r.t.Helper()
	if r.cmd != nil {
		r.Crash()
	}
	require.NoError(r.t, os.RemoveAll(r.data))
	r.must("pg_basebackup", "-d", p.Primary.URL, "-D", r.data, "--write-recovery-conf", "--no-sync", "--no-manifest",
		"--checkpoint=fast")
	r.Run()
	p.Primary.Await("SELECT count(*) = 1 FROM pg_stat_replication WHERE sync_state = 'sync'")
}
