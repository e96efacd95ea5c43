package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"
)

// Validity of what is made here. A node's certificate never outlives its authority.
const (
	AuthorityValidity = 10 * 365 * 24 * time.Hour
	NodeValidity      = 365 * 24 * time.Hour
)

// clockSkew is how far a node's clock may be behind the one of the machine that made its certificate.
const clockSkew = 5 * time.Minute

// Pair is a certificate and its key, PEM encoded.
type Pair struct {
	Cert []byte
	Key  []byte
}

// Authority signs certificates of nodes.
type Authority struct {
	cert *x509.Certificate
	key  crypto.Signer
	pem  []byte
}

// NewAuthority makes an authority (ECDSA P-256, valid for AuthorityValidity from now).
func NewAuthority(label string, now time.Time) (*Authority, Pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, Pair{}, fmt.Errorf("make a key: %w", err)
	}
	name := subject(label)
	name.SerialNumber = rand.Text()[:8] // tells the old CA from the new one in a rotation
	template := &x509.Certificate{
		SerialNumber:          serial(),
		Subject:               name,
		NotBefore:             now.Add(-clockSkew),
		NotAfter:              now.Add(AuthorityValidity),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLenZero:        true,
	}
	pair, err := sign(template, template, key, key)
	if err != nil {
		return nil, Pair{}, err
	}
	authority, err := ReadAuthority(pair)
	return authority, pair, err
}

// ReadAuthority reads what NewAuthority made.
func ReadAuthority(pair Pair) (*Authority, error) {
	both, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		return nil, fmt.Errorf("read the authority: %w", err)
	}
	if !both.Leaf.IsCA {
		return nil, errors.New("read the authority: this certificate is not one of an authority")
	}
	key, ok := both.PrivateKey.(crypto.Signer)
	if !ok {
		return nil, errors.New("read the authority: its key cannot sign")
	}
	return &Authority{cert: both.Leaf, key: key, pem: pair.Cert}, nil
}

// Certificate gives the authority's own certificate, PEM encoded: what [tls] ca names.
func (a *Authority) Certificate() []byte { return slices.Clone(a.pem) }

// Issue makes the certificate of a node (ECDSA P-256, for client and server, valid for NodeValidity
// from now). Hosts are DNS names and IP addresses, for tools other than Drover; there may be none.
func (a *Authority) Issue(id Identity, hosts []string, now time.Time) (Pair, error) {
	if err := id.Validate(); err != nil {
		return Pair{}, err
	}
	return a.issue(&x509.Certificate{
		Subject:     subject(string(id.Node)),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		URIs:        []*url.URL{id.URI()},
	}, hosts, now)
}

// IssueHTTP makes a server certificate for DNS names and IP addresses. It has no identity, so no node accepts it from
// a peer.
func (a *Authority) IssueHTTP(hosts []string, now time.Time) (Pair, error) {
	if len(hosts) == 0 {
		return Pair{}, errors.New("an HTTPS certificate needs at least one DNS name or IP address")
	}
	return a.issue(&x509.Certificate{
		Subject:     subject(hosts[0]),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}, hosts, now)
}

// issue completes a template, and signs it for a new key.
func (a *Authority) issue(template *x509.Certificate, hosts []string, now time.Time) (Pair, error) {
	if now.After(a.cert.NotAfter) {
		return Pair{}, fmt.Errorf("the authority expired on %s: make a new one with \"drover tls ca\"",
			a.cert.NotAfter.Format(time.DateOnly))
	}
	template.SerialNumber = serial()
	template.NotBefore = now.Add(-clockSkew)
	template.NotAfter, _ = a.expiry(now)
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.BasicConstraintsValid = true
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
			continue
		}
		if host == "" || strings.ContainsFunc(host, func(r rune) bool {
			return r <= ' ' || r > '~' ||
				strings.ContainsRune("/:@", r)
		}) {
			return Pair{}, fmt.Errorf("host %q is neither a DNS name nor an IP address (give it without a port)", host)
		}
		template.DNSNames = append(template.DNSNames, host)
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, fmt.Errorf("make a key: %w", err)
	}
	return sign(template, a.cert, key, a.key)
}

// expiry returns when a certificate that is issued now expires, and whether the authority's own expiry cuts it short.
func (a *Authority) expiry(now time.Time) (at time.Time, limited bool) {
	at = now.Add(NodeValidity).UTC().Truncate(time.Second)
	if at.After(a.cert.NotAfter) {
		return a.cert.NotAfter, true
	}
	return at, false
}

func sign(template, parent *x509.Certificate, key *ecdsa.PrivateKey, by crypto.Signer) (Pair, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), by)
	if err != nil {
		return Pair{}, fmt.Errorf("make a certificate: %w", err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return Pair{}, fmt.Errorf("encode the key: %w", err)
	}
	return Pair{
		Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		Key:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}),
	}, nil
}

// serial makes a random positive number of 127 bits, as RFC 5280 asks (at most 20 octets, unique for an authority).
func serial() *big.Int {
	var b [16]byte
	rand.Read(b[:]) // never fails: crypto/rand aborts the process instead
	b[0] &= 0x7f
	b[15] |= 1
	return new(big.Int).SetBytes(b[:])
}
