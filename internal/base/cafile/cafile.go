// Package cafile reads the CA file of an HTTPS client.
package cafile

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"io"
	"os"
)

const maxSize = 4 << 20

// Read returns the certificates of a PEM file, which may be a pipe.
func Read(path string) (*x509.CertPool, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the CA file: %w", err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxSize+1))
	pool := x509.NewCertPool()
	switch {
	case err != nil:
		return nil, fmt.Errorf("cannot read the CA file: %w", err)
	case len(text) > maxSize:
		return nil, fmt.Errorf("the CA file %q is larger than 4 MiB: want certificates in PEM format", path)
	case !pool.AppendCertsFromPEM(WithoutBOM(text)):
		return nil, fmt.Errorf("the CA file %q has no certificate: want PEM format, as in ca.pem", path)
	}
	return pool, nil
}

// WithoutBOM removes the byte order marks that Windows editors write, because package pem skips a block that follows
// one. A concatenation of files has several.
func WithoutBOM(text []byte) []byte { return bytes.ReplaceAll(text, []byte("\uFEFF"), nil) }
