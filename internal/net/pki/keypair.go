package pki

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"

	"github.com/droverhq/drover/internal/base/cafile"
)

// minRSABits is the size below which package rsa refuses to sign.
const minRSABits = 1024

// ParsePair is tls.X509KeyPair, which accepts a damaged chain and keys that fail every handshake, with more checks.
// Errors name the keys "cert" and "key" of a table of node.toml.
func ParsePair(table string, own Pair) (tls.Certificate, error) {
	certPEM, keyPEM := cafile.WithoutBOM(own.Cert), cafile.WithoutBOM(own.Key)
	leaf, err := checkChain(table+".cert", certPEM)
	if err != nil {
		return tls.Certificate{}, err
	}
	if bytes.Contains(keyPEM, []byte("BEGIN ENCRYPTED")) || bytes.Contains(keyPEM, []byte("4,ENCRYPTED")) {
		return tls.Certificate{}, fmt.Errorf("%s.key is encrypted: remove the passphrase with 'openssl pkey'", table)
	}
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return pair, fmt.Errorf("%s.key must be the PEM key of the first certificate in %[1]s.cert: %w", table, err)
	}
	pair.Leaf = leaf
	return pair, nil
}

// checkChain returns the first certificate of a file.
func checkChain(name string, certPEM []byte) (*x509.Certificate, error) {
	var chain []*x509.Certificate
	for block, rest := pem.Decode(certPEM); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("certificate %d of %s is invalid: %w", len(chain)+1, name, err)
		}
		chain = append(chain, cert)
	}
	switch {
	case skipsCertificate(certPEM):
		return nil, fmt.Errorf("%s has an incomplete certificate: copy the file again, with each BEGIN and END "+
			"marker on its own line", name)
	case len(chain) == 0:
		return nil, fmt.Errorf("%s has no certificate: want PEM, with the node's own certificate first", name)
	}
	if kind := unusableKey(chain[0].PublicKey); kind != "" {
		return nil, fmt.Errorf("the key of %s is %s, which TLS cannot use: issue it with ECDSA P-256, or RSA of "+
			"2048 bits", name, kind)
	}
	return chain[0], nil
}

// unusableKey describes a key that no handshake can use, and is empty for any other.
func unusableKey(key crypto.PublicKey) string {
	switch key := key.(type) {
	case *rsa.PublicKey:
		if bits := key.N.BitLen(); bits < minRSABits {
			return fmt.Sprintf("RSA of %d bits", bits)
		}
	case *ecdsa.PublicKey:
		if key.Curve == elliptic.P224() {
			return "ECDSA P-224"
		}
	}
	return ""
}
