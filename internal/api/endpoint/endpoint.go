// Package endpoint turns the addresses, token and TLS settings of a library's user into an HTTP client. Packages client
// and worker share it, so it must import nothing of a node.
package endpoint

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/base/cafile"
)

// ConnectTimeout bounds a connection attempt, and a TLS handshake.
const ConnectTimeout = 2 * time.Second

// Config has the fields of the same names in client.Config.
type Config struct {
	Addresses  []string
	Token      string
	TokenFunc  func() (string, error)
	CAFile     string
	TLS        *tls.Config
	HTTPClient *http.Client
}

// Nodes says how to reach the nodes of a cluster.
type Nodes struct {
	Scheme    string
	Hosts     []string     // host:port
	HTTP      *http.Client // follows no redirects
	Transport *Transport   // that of HTTP, or nil if the user owns it

	token func() (string, error)
}

// New checks a configuration. It does not connect.
func New(config Config) (*Nodes, error) {
	n := &Nodes{token: config.TokenFunc}
	if err := config.loadCAFile(); err != nil {
		return nil, err
	}
	if err := n.setAddresses(config); err != nil {
		return nil, err
	}
	switch {
	case !IsToken(config.Token):
		return nil, errors.New("the token has a space or a character that is not printable ASCII: trim it")
	case config.TokenFunc == nil:
		n.token = func() (string, error) { return config.Token, nil }
	case config.Token != "":
		return nil, errors.New("both Token and TokenFunc are set: choose one")
	}
	switch {
	case config.HTTPClient == nil:
		n.Transport = &Transport{hosts: map[string]*host{}, Template: &http.Transport{
			TLSClientConfig:     config.TLS.Clone(),
			TLSHandshakeTimeout: ConnectTimeout,
			MaxIdleConnsPerHost: 128,
			IdleConnTimeout:     time.Minute, // a node waits for two
			DisableCompression:  true,
			TLSNextProto:        map[string]func(string, *tls.Conn) http.RoundTripper{}, // no HTTP/2
		}}
		n.HTTP = &http.Client{Transport: n.Transport}
	case config.TLS != nil:
		return nil, errors.New("both TLS and HTTPClient are set: configure TLS in the HTTP client's transport")
	default:
		n.HTTP = new(*config.HTTPClient)
	}
	n.HTTP.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return n, nil
}

// IsToken reports whether text is empty, or printable ASCII without spaces.
func IsToken(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' })
}

// Authorize adds the current token, if there is one, to the headers of a request.
func (n *Nodes) Authorize(h http.Header) error {
	token, err := n.token()
	token = strings.TrimSpace(token)
	switch {
	case err != nil:
		return fmt.Errorf("TokenFunc has failed: %w", err)
	case !IsToken(token):
		return errors.New("TokenFunc has returned spaces or characters that are not printable ASCII: return one token")
	case token != "":
		h["Authorization"] = []string{"Bearer " + token}
	}
	return nil
}

// loadCAFile replaces TLS with a copy that trusts CAFile.
func (c *Config) loadCAFile() error {
	if c.CAFile == "" {
		return nil
	}
	if c.HTTPClient != nil || c.TLS != nil && c.TLS.RootCAs != nil {
		return errors.New("CAFile is set together with HTTPClient or TLS.RootCAs: name the CAs in one place")
	}
	roots, err := cafile.Read(c.CAFile)
	if err != nil {
		return err
	}
	c.TLS = cmp.Or(c.TLS.Clone(), &tls.Config{})
	c.TLS.RootCAs = roots
	return nil
}

func (n *Nodes) setAddresses(config Config) error {
	if len(config.Addresses) == 0 {
		return errors.New("no address is given: name at least one node, such as 127.0.0.1:8080")
	}
	defaultScheme := "http"
	if config.TLS != nil {
		defaultScheme = "https"
	}
	for _, address := range config.Addresses {
		scheme, host, found := strings.Cut(strings.TrimSuffix(address, "/"), "://")
		if !found {
			scheme, host = defaultScheme, scheme
		}
		switch {
		case scheme != "http" && scheme != "https" || !IsHost(host):
			return fmt.Errorf("address %q is not usable: want HOST:PORT, or http(s)://HOST:PORT", address)
		case config.TLS != nil && scheme != "https":
			return fmt.Errorf("CAFile or TLS is set, but address %q is plain HTTP: write https://", address)
		case n.Scheme != "" && scheme != n.Scheme:
			return errors.New("the addresses mix http and https: use one scheme for all")
		}
		n.Scheme, n.Hosts = scheme, append(n.Hosts, host)
	}
	return nil
}

// IsHost reports whether text is a host with an optional port, and nothing else.
func IsHost(text string) bool {
	u, err := url.Parse("http://" + text)
	return err == nil && u.Host == text && u.Hostname() != ""
}
