package remote

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/reload"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/net/pki"
)

func echo(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	w.Write(body)
}

func open(t *testing.T, cfg Config) *Client {
	c, err := New(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

func serve(t *testing.T, h http.HandlerFunc) string {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.URL
}

func TestConnectionsAreKeptAndReplaced(t *testing.T) {
	var conns atomic.Int32
	s := httptest.NewUnstartedServer(http.HandlerFunc(echo))
	s.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			conns.Add(1)
		}
	}
	s.Start()
	defer s.Close()
	c := open(t, Config{URL: s.URL})
	for _, size := range []int{1, 5000, maxCopied + 1, contract.MaxBody, 2} { // with a length, and in chunks
		request := bytes.Repeat([]byte("x"), size)
		answer, err := c.Call(t.Context(), request)
		require.NoError(t, err)
		require.True(t, bytes.Equal(request, answer))
	}
	require.EqualValues(t, 1, conns.Load())

	s.CloseClientConnections()
	_, err := c.Call(t.Context(), []byte("again"))
	require.NoError(t, err)

	s.Close()
	_, err = c.Call(t.Context(), []byte("again"))
	require.ErrorContains(t, err, "cannot connect to "+s.Listener.Addr().String())
}

func TestEachSecretSigns(t *testing.T) {
	url := serve(t, func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, r.Header.Get("Drover-Call")) })
	var secrets [][]byte
	c := open(t, Config{URL: url, Secrets: func() [][]byte { return secrets }})
	for _, words := range []string{"old", "old new", "old new", "new"} {
		secrets = bytes.Fields([]byte(words))
		header, err := c.Call(t.Context(), []byte("{}"))
		require.NoError(t, err)
		want, _, _ := strings.Cut(string(header), ",")
		seconds := strings.TrimPrefix(want, "t=")
		for _, secret := range secrets {
			mac := hmac.New(sha256.New, secret)
			io.WriteString(mac, seconds+".{}")
			want += fmt.Sprintf(",s=%x", mac.Sum(nil))
		}
		require.Equal(t, want, string(header))
	}
}

func TestDocumentedSignature(t *testing.T) {
	header := new(signer).append(nil, [][]byte{[]byte("secret")}, time.Unix(1800000000, 0), []byte("{}"))
	page, err := os.ReadFile("../../../docs/services/protocol.md")
	require.NoError(t, err)
	require.Contains(t, string(page), "`"+strings.TrimPrefix(string(header), "t=1800000000,s=")+"`")
}

func TestFailures(t *testing.T) {
	large := make([]byte, contract.MaxBody+1)
	for want, h := range map[string]http.HandlerFunc{
		"redirects are not followed": func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, "/b", http.StatusTemporaryRedirect)
		},
		"answered 500":          func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "a state", 500) },
		"closed the connection": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"larger than 8 MiB":     func(w http.ResponseWriter, _ *http.Request) { w.Write(large) },
		"is larger than 8 MiB": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", strconv.Itoa(1<<30))
		},
	} {
		_, err := open(t, Config{URL: serve(t, h)}).Call(t.Context(), nil)
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "a state")
		_, fault := err.(*contract.Fault) //nolint:errorlint // it must not be wrapped
		require.Equal(t, strings.Contains(want, "8 MiB"), fault, want)
	}
}

func TestCancellation(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	url := serve(t, func(_ http.ResponseWriter, r *http.Request) { cancel(); <-r.Context().Done() })
	_, err := open(t, Config{URL: url}).Call(ctx, nil)
	require.ErrorIs(t, err, context.Canceled)
}

func TestTLS(t *testing.T) {
	s := httptest.NewUnstartedServer(http.HandlerFunc(echo))
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	defer s.Close()
	_, err := open(t, Config{URL: s.URL, Insecure: true}).Call(t.Context(), nil)
	require.ErrorContains(t, err, "certificate", "insecure does not skip verification")

	ca := filepath.Join(t.TempDir(), "ca.pem")
	block := &pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}
	other, _, err := pki.NewAuthority("other", time.Now())
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(ca, other.Certificate(), 0o600))
	c := open(t, Config{URL: s.URL, CA: ca})
	_, err = c.Call(t.Context(), nil)
	require.ErrorContains(t, err, "unknown authority")

	// Each new connection reads the file again. An unusable file leaves the last good one in use.
	for _, content := range [][]byte{pem.EncodeToMemory(block), nil} {
		require.NoError(t, os.WriteFile(ca, content, 0o600))
		answer, err := c.Call(t.Context(), []byte("1"))
		require.NoError(t, err)
		require.Equal(t, "1", string(answer))
		c.take().close()
	}
}

// New does not connect, so no host is contacted here.
func TestNew(t *testing.T) {
	secret := func() [][]byte { return [][]byte{[]byte("s")} }
	for _, tc := range []struct {
		cfg  Config
		want string
	}{
		{Config{URL: "http://[::1]:1/"}, ""},
		{Config{URL: "http://a.invalid/", Secrets: secret}, "use https"},
		{Config{URL: "https://a.invalid/"}, "set a secret file"},
		{Config{URL: "https://a.invalid/", Secrets: secret}, ""},
		{Config{URL: "http://a.invalid/", Insecure: true}, ""},
		{Config{URL: "http://u:p@localhost/"}, "password"},
		{Config{URL: "localhost:1"}, "invalid"},
		{Config{URL: "http://localhost/?a b"}, "invalid"},
	} {
		if _, err := New(tc.cfg); tc.want == "" {
			require.NoError(t, err, tc.cfg.URL)
		} else {
			require.ErrorContains(t, err, tc.want, tc.cfg.URL)
		}
	}
}

func TestSecretFileIsReadAgain(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secrets")
	synctest.Test(t, func(t *testing.T) {
		require.NoError(t, os.WriteFile(path, []byte("\n"), 0o600))
		_, err := SecretFile(nil, "", path)
		require.ErrorContains(t, err, "1 to 8 secrets")

		require.NoError(t, os.WriteFile(path, []byte("a\n"), 0o600))
		w := reload.NewWatcher(slog.New(slog.DiscardHandler))
		secrets, err := SecretFile(w, "secret", path)
		require.NoError(t, err)
		go w.Run(t.Context())
		for _, content := range []string{"a\r\n\n b", ""} { // an empty file changes nothing
			require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
			<-time.After(2 * time.Second)
			require.Equal(t, [][]byte{[]byte("a"), []byte("b")}, secrets())
		}
	})
}

func TestBusyConnectionExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, began := open(t, Config{URL: "http://127.0.0.1:1/"}), time.Now()
		nc, _ := net.Pipe()
		for cn := newConn(nc); cn != nil; cn = c.take() {
			require.Less(t, time.Since(began), maxAge)
			c.put(cn)
			<-time.After(time.Second)
		}
		require.GreaterOrEqual(t, time.Since(began), maxAge/2)
	})
}

func TestServiceExplainsItsFailure(t *testing.T) {
	c := open(t, Config{URL: serve(t, func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, "\x1bno body at "+r.RequestURI+"\na stack", http.StatusInternalServerError)
	}) + "/?code=hunter2"})
	for _, request := range [][]byte{
		contract.AppendDescribe(nil, "t"), contract.AppendEffect(nil, "t", "a", "mail", nil, "k"),
	} {
		_, err := c.Call(t.Context(), request)
		require.ErrorContains(t, err, `500 Internal Server Error ("\x1bno body at /?code=REDACTED")`)
	}
	_, err := c.Call(t.Context(), contract.AppendTurns(nil, "t", nil))
	require.NotContains(t, err.Error(), "no body")
}

// BenchmarkCall compares one caller's round trip over loopback with that of net/http's client.
func BenchmarkCall(b *testing.B) {
	s := httptest.NewServer(http.HandlerFunc(echo))
	defer s.Close()
	request := bytes.Repeat([]byte("x"), 300)
	b.Run("remote", func(b *testing.B) {
		c, err := New(Config{URL: s.URL})
		require.NoError(b, err)
		defer c.Close()
		for b.Loop() {
			_, err := c.Call(b.Context(), request)
			require.NoError(b, err)
		}
	})
	b.Run("net/http", func(b *testing.B) {
		for b.Loop() {
			r, err := s.Client().Post(s.URL, "application/json", bytes.NewReader(request))
			require.NoError(b, err)
			_, err = io.ReadAll(r.Body)
			require.NoError(b, err)
			require.NoError(b, r.Body.Close())
		}
	})
}
