//go:build unix

package postgres

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
)

// An error in the URL names its cause, and no part of the password.
func TestURLErrors(t *testing.T) {
	absent := filepath.Join(t.TempDir(), "absent.pem")
	for url, want := range map[string]string{
		"postgres://app:p@secret@127.0.0.1/shop":                     "percent-encode",
		"postgres://app:12/secret@127.0.0.1/shop":                    "percent-encode",
		"postgres://app:secret/x@127.0.0.1/shop":                     "percent-encode",
		"postgres://app:secret%@127.0.0.1/shop":                      "percent-encode",
		"postgres://app:secret@127.0.0.1/shop?sslmode=verify":        "sslmode is invalid",
		"postgres://app:secret@127.0.0.1/shop?sslrootcert=" + absent: absent,
	} {
		_, err := parseURL(url)
		if assert.ErrorContains(t, err, want, url) {
			assert.NotContains(t, err.Error(), "secret")
		}
	}
	for _, url := range []string{
		"postgres://app:p%40%2F@127.0.0.1/shop",
		"postgres://127.0.0.1/shop?user=app@example&password=p@/",
		"host=127.0.0.1 user=app@example password=p@/@",
	} {
		c, err := parseURL(url)
		require.NoError(t, err, url)
		assert.Contains(t, c.ConnConfig.Password, "p@/")
	}
}

// selfSigned returns a certificate for 127.0.0.1 and its key, in one file.
func selfSigned(t *testing.T) []byte {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	c := &x509.Certificate{
		Subject: pkix.Name{CommonName: "test"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true,
	}
	certificate, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	require.NoError(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	return append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}),
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})...)
}

// New connections use the present certificates and password file, or the last good ones while a file is unreadable.
func TestCredentialRotation(t *testing.T) {
	if testing.Short() {
		t.Skip("starts PostgreSQL")
	}
	t.Parallel()
	server := pgtest.Start(t)
	server.SQL(`CREATE ROLE app LOGIN SUPERUSER`)
	server.WriteFile("pg_hba.conf", []byte("host all postgres 127.0.0.1/32 trust\n"+
		"hostssl all app 127.0.0.1/32 scram-sha-256 clientcert=verify-ca\n"))
	server.WriteFile("postgresql.auto.conf", []byte("ssl = on\nssl_cert_file = 'tls.pem'\n"+
		"ssl_key_file = 'tls.pem'\nssl_ca_file = 'tls.pem'\n"))
	dir := t.TempDir()
	tlsFile, caFile, passFile := filepath.Join(dir, "tls"), filepath.Join(dir, "ca"), filepath.Join(dir, "pgpass")
	rotate := func(password string) {
		identity := selfSigned(t)
		require.NoError(t, os.WriteFile(tlsFile, identity, 0o600))
		require.NoError(t, os.WriteFile(caFile, identity, 0o600))
		require.NoError(t, os.WriteFile(passFile, []byte("*:*:*:app:"+password), 0o600))
		server.SQL(`ALTER ROLE app PASSWORD '` + password + `'`)
		server.WriteFile("tls.pem", identity)
		server.Stop()
		server.Run()
	}
	rotate("first")
	s := open(t, strings.Replace(server.URL, "disable", "verify-full", 1)+"&user=app&passfile="+passFile+
		"&sslrootcert="+caFile+"&sslcert="+tlsFile+"&sslkey="+tlsFile)
	defer s.Close()
	connect := func() {
		s.reconnect()
		require.NoError(t, s.pool.Ping(t.Context()))
		require.NoError(t, s.scans.Ping(t.Context()))
	}
	rotate("second")
	connect()
	require.NoError(t, os.Remove(passFile))
	connect()
	require.NoError(t, os.Remove(caFile))
	connect()
}

func TestParametersOfLibpq(t *testing.T) {
	const url = "postgres://app@db.invalid/shop?sslmode=prefer&"
	c, err := parseURL(url + "keepalives=1&keepalives_idle=30&keepalives_interval=5&keepalives_count=3&" +
		"gssencmode=disable&sslcompression=0&load_balance_hosts=random&fallback_application_name=shop&" +
		"hostaddr=127.0.0.2&ssl_min_protocol_version=TLSv1.3&search_path=mine")
	require.NoError(t, err)
	assert.Equal(t, map[string]string{"application_name": "shop", "search_path": "mine"}, c.ConnConfig.RuntimeParams)
	assert.EqualValues(t, tls.VersionTLS13, c.ConnConfig.TLSConfig.MinVersion)
	found, _ := c.ConnConfig.LookupFunc(t.Context(), "db.invalid")
	assert.Equal(t, []string{"127.0.0.2"}, found)

	t.Setenv("PGHOST", "")
	c, err = parseURL("postgres:///shop?hostaddr=127.0.0.2&sslkeylogfile=keys")
	require.NoError(t, err)
	assert.Equal(t, "127.0.0.2", c.ConnConfig.Host)
	assert.NotContains(t, c.ConnConfig.RuntimeParams, "sslkeylogfile")

	for name, value := range map[string]string{
		"gssencmode": "require", "sslcrl": "crl.pem", "requiressl": "1", "keepalives_idle": "soon",
		"hostaddr": "127.0.0.1,127.0.0.2", "ssl_max_protocol_version": "3", "oauth_": "issuer",
	} {
		_, err := parseURL(url + name + "=" + value)
		assert.ErrorContains(t, err, name)
	}
}

func TestSettingsThatLoseWritesAreLoggedOnce(t *testing.T) {
	db := pgtest.Start(t) // with fsync off
	for value, warnings := range map[string]int{"on": 0, "off": 1} {
		var log strings.Builder
		s, err := Open(t.Context(), Config{
			URL:    db.URL + "&keepalives_idle=30&synchronous_commit=" + value,
			Logger: slog.New(slog.NewTextHandler(&log, nil)),
		})
		require.NoError(t, err)
		require.NoError(t, s.pool.Ping(t.Context()))
		s.Close()
		assert.Equal(t, 1, strings.Count(log.String(), "setting=fsync"))
		assert.Equal(t, warnings, strings.Count(log.String(), "setting=synchronous_commit"))
	}
}

func TestAsynchronousReplicationIsLoggedOnce(t *testing.T) {
	warnings := func(url string) int {
		var log strings.Builder
		s, err := Open(t.Context(), Config{URL: url, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		require.NoError(t, err)
		require.NoError(t, s.pool.Ping(t.Context()))
		s.Close()
		return strings.Count(log.String(), "asynchronous")
	}
	p := pgtest.StartPair(t)
	p.Primary.Await("SELECT count(*) = 1 FROM pg_stat_replication")
	assert.Zero(t, warnings(p.URL+"&synchronous_commit=on"))
	assert.Equal(t, 1, warnings(p.URL+"&synchronous_commit=local"))

	p.Primary.SQL("ALTER SYSTEM SET synchronous_standby_names = ''")
	p.Primary.SQL("SELECT pg_reload_conf()")
	p.Primary.Await("SELECT current_setting('synchronous_standby_names') = ''")
	assert.Equal(t, 1, warnings(p.URL))

	p.Replica.Stop()
	p.Primary.Await("SELECT count(*) = 0 FROM pg_stat_replication")
	assert.Zero(t, warnings(p.URL), "a single server")
}

// The system's authorities sign certificates for anybody, so without sslrootcert the host name must match.
func TestVerifyCAWithoutARootChecksTheHost(t *testing.T) {
	identity := selfSigned(t)
	pair, err := tls.X509KeyPair(identity, identity)
	require.NoError(t, err)
	listener, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{pair}})
	require.NoError(t, err)
	defer listener.Close()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			conn.(*tls.Conn).Handshake()
			conn.Close()
		}
	}()
	c, err := parseURL("postgres://app@db.invalid/shop?sslmode=verify-ca&sslrootcert=")
	require.NoError(t, err)
	_, err = tls.Dial("tcp", listener.Addr().String(), c.ConnConfig.TLSConfig)
	assert.ErrorAs(t, err, new(x509.HostnameError))
}

// The default sslmode verifies nothing, and falls back to clear text.
func TestRemoteDatabaseNeedsAnSSLMode(t *testing.T) {
	t.Setenv("PGSSLMODE", "")
	t.Setenv("PGHOST", "")
	for _, url := range []string{
		"postgres://app:secret@db.invalid/shop", "postgres://127.0.0.1,192.0.2.1/shop", "host=db.invalid",
		"postgres://localhost/shop?hostaddr=192.0.2.1", "postgres://app:sslmode=secret@db.invalid/shop",
		"host=db.invalid password='secret sslmode=require'",
	} {
		_, err := parseURL(url)
		if assert.ErrorContains(t, err, "sslmode=verify-full", url) {
			assert.NotContains(t, err.Error(), "secret")
		}
	}
	for _, url := range []string{
		"postgres://localhost,[::1]/shop", "host=/run/postgresql", "postgres://db.invalid/shop?hostaddr=127.0.0.1",
		"postgres://db.invalid/shop?sslmode=verify-full", "postgres://db.invalid/shop?sslmode=disable",
		"postgres://db.invalid/shop?user=app&sslmode=prefer", "host=db.invalid sslmode = prefer",
	} {
		_, err := parseURL(url)
		assert.NoError(t, err, url)
	}
	t.Setenv("PGSSLMODE", "prefer")
	_, err := parseURL("postgres://db.invalid/shop")
	assert.NoError(t, err)
}

// The URL overrides the service file, which overrides the environment. An empty value does so too, and means prefer.
func TestSourcesOfTheSSLMode(t *testing.T) {
	file := filepath.Join(t.TempDir(), "services")
	require.NoError(t, os.WriteFile(file, []byte("[named]\nhost=db.invalid\nsslmode=prefer\n"+
		"[unnamed]\nhost=db.invalid\n[empty]\nhost=db.invalid\nsslmode=\n"), 0o600))
	t.Setenv("PGSERVICEFILE", file)
	t.Setenv("PGSSLMODE", "")
	for _, url := range []string{"service=named", "service='named'", "postgres://?service=named"} {
		assert.NoError(t, CheckSSLMode(url), url)
	}
	for _, url := range []string{"service=unnamed", "host=/run/postgresql,db.invalid", "service=named sslmode=''"} {
		assert.Error(t, CheckSSLMode(url), url)
	}
	t.Setenv("PGSSLMODE", "verify-full")
	for _, url := range []string{
		"postgres://db.invalid/shop?sslmode=", "host=db.invalid sslmode=''", "host=db.invalid sslmode=",
		"postgres://db.invalid/shop?sslmode=verify-full&sslmode=", "service=empty",
	} {
		assert.Error(t, CheckSSLMode(url), url)
	}
	t.Setenv("PGSSLMODE", "")
	t.Setenv("PGSERVICE", "named")
	assert.NoError(t, CheckSSLMode("dbname=shop"))
}
