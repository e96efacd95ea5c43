package client_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/client"
	"github.com/droverhq/drover/internal/testkit/certtest"
	"github.com/droverhq/drover/sharding"
)

// secureNode starts a node that answers with its name and names owner in its map, and returns its address.
func secureNode(t *testing.T, cert *certtest.Pair, name, owner string) string {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case strings.HasPrefix(r.URL.Path, "/cluster/map/"):
			fmt.Fprintf(w, `{"shards":1,"nodes":[{"http":%q}],"owners":[0],"epochs":[1],"durable":true}`, owner)
		case strings.HasSuffix(r.URL.Path, "/watch"):
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprintf(w, "data: %q\n\n", name)
		default:
			fmt.Fprintf(w, "%q", name)
		}
	}))
	s.TLS, s.Config.ErrorLog = &tls.Config{Certificates: []tls.Certificate{*cert.TLS()}}, log.New(io.Discard, "", 0)
	s.StartTLS()
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func TestRoutingOverHTTPS(t *testing.T) {
	ca := certtest.NewCA(t)
	for want, ownerCert := range map[string]*certtest.Pair{
		"owner": ca.Issue(t),
		"seed":  ca.Issue(t, func(p *certtest.Pair) { p.Cert.IPAddresses = nil }),
	} {
		seed := secureNode(t, ca.Issue(t), "seed", secureNode(t, ownerCert, "owner", ""))
		own := &tls.Config{MinVersion: tls.VersionTLS13}
		c, err := client.New(client.Config{Addresses: []string{seed}, CAFile: certtest.File(t, ca.CertPEM()), TLS: own})
		require.NoError(t, err)
		defer c.Close()
		require.Nil(t, own.RootCAs)
		var reply string
		require.NoError(t, c.Call(t.Context(), "t", "a", 1, &reply))
		require.Equal(t, want, reply)
		for reply, err := range c.Watch(t.Context(), "t", "a", 1) {
			require.NoError(t, err)
			require.Equal(t, `"`+want+`"`, string(reply))
			break
		}
	}
}

func TestUnknownAuthorityIsNotDone(t *testing.T) {
	seed := secureNode(t, certtest.NewCA(t).Issue(t), "seed", "")
	other := certtest.File(t, certtest.NewCA(t).CertPEM())
	c, err := client.New(client.Config{Addresses: []string{seed}, CAFile: other})
	require.NoError(t, err)
	defer c.Close()
	for timeout := 100 * time.Millisecond; timeout < time.Minute; timeout *= 2 { // until a handshake has ended in time
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		err = c.Call(ctx, "t", "a", 1, nil)
		cancel()
		if err == nil || strings.Contains(err.Error(), "certificate") {
			break
		}
	}
	require.ErrorIs(t, err, sharding.ErrUnavailable)
	require.ErrorContains(t, err, "set Config.CAFile")
}

func TestInvalidCAFile(t *testing.T) {
	ca := certtest.NewCA(t)
	file, seeds := certtest.File(t, ca.CertPEM()), []string{"a:1"}
	for want, config := range map[string]client.Config{
		"no such file":   {Addresses: seeds, CAFile: file + ".missing"},
		"no certificate": {Addresses: seeds, CAFile: certtest.File(t, ca.KeyPEM(t))},
		"plain HTTP":     {Addresses: []string{"http://a:1"}, CAFile: file},
		"TLS.RootCAs":    {Addresses: seeds, CAFile: file, TLS: ca.Trust()},
		"HTTPClient":     {Addresses: seeds, CAFile: file, HTTPClient: &http.Client{}},
	} {
		_, err := client.New(config)
		require.ErrorContains(t, err, want)
	}
}
