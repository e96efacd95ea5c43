package location

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	// attempts is how often the library sends a request. It needs a second attempt if it learns the bucket's region
	// from the first. s3_retry.go has the retries that outlast an outage.
	attempts           = 2
	credentialsTimeout = 10 * time.Second
)

// dial replaces the network in tests.
var dial func(ctx context.Context, network, address string) (net.Conn, error)

// newClient follows the variables of the AWS command line.
func newClient(endpoint string) (*minio.Core, error) {
	endpoint = cmp.Or(endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"),
		"https://s3.amazonaws.com")
	u, err := url.Parse(endpoint)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil ||
		strings.Trim(u.Path, "/") != "" || u.RawQuery != "" {
		return nil, errors.New("the S3 endpoint is not valid: want http://HOST:PORT or https://HOST:PORT")
	}
	transport, err := minio.DefaultTransport(u.Scheme == "https")
	if err != nil {
		return nil, err
	}
	if dial != nil {
		transport.DialContext = dial
	}
	transport.ResponseHeaderTimeout = 0 // s3_retry.go detects stalls
	if path := os.Getenv("AWS_CA_BUNDLE"); path != "" && u.Scheme == "https" {
		pem, err := os.ReadFile(path)
		if transport.TLSClientConfig.RootCAs = x509.NewCertPool(); err != nil {
			return nil, fmt.Errorf("AWS_CA_BUNDLE: %w", err)
		}
		if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("AWS_CA_BUNDLE: %s has no certificate in PEM", path)
		}
	}
	return minio.NewCore(u.Host, &minio.Options{
		Creds: credentials.New(&firstProvider{providers: providers()}), Secure: u.Scheme == "https",
		Transport: transport, MaxRetries: attempts,
		Region: cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
	})
}

// providers returns the sources of credentials, in their order. The one for roles falls back to the instance's metadata
// service, so it is used only if a variable names another source for it, or permits that.
func providers() []credentials.Provider {
	list := []credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}}
	role := cmp.Or(os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE"), os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"),
		os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI"))
	if role != "" || strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "false") {
		transport := roleTransport{http.DefaultTransport}
		if dial != nil {
			transport.next = &http.Transport{DialContext: dial, DisableKeepAlives: true}
		}
		list = append(list, &credentials.IAM{Client: &http.Client{Transport: transport, Timeout: credentialsTimeout}})
	}
	return list
}

// roleTransport turns a temporary refusal into an error of the request. The library would report only its text.
type roleTransport struct{ next http.RoundTripper }

func (t roleTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	reply, err := t.next.RoundTrip(r)
	if err == nil && isTemporaryStatus(reply.StatusCode) {
		_ = reply.Body.Close()
		return nil, errors.New(reply.Status)
	}
	return reply, err
}

var errRoleUnavailable = errors.New("the request for the role's credentials has failed")

// isRoleOutage reports whether the same request for credentials may succeed later.
func isRoleOutage(err error) bool {
	if reply, ok := errors.AsType[credentials.ErrorResponse](err); ok {
		return reply.STSError.Code == "Throttling" || reply.STSError.Code == "IDPCommunicationError"
	}
	_, local := errors.AsType[*os.PathError](err) // the token's file; an errno would pass for a net.Error
	return !local && isTemporary(err)
}

// firstProvider takes the first credentials that it finds. Unlike the library's chain, it fails if there are none.
type firstProvider struct {
	providers []credentials.Provider
	current   credentials.Provider
}

func (f *firstProvider) RetrieveWithCredContext(c *credentials.CredContext) (credentials.Value, error) {
	cause := "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_EC2_METADATA_DISABLED=false to use the role of " +
		"the instance"
	f.current = nil
	for _, p := range f.providers {
		v, err := p.RetrieveWithCredContext(c)
		if err == nil && v.AccessKeyID != "" && v.SecretAccessKey != "" {
			f.current = p
			return v, nil
		}
		if _, isRole := p.(*credentials.IAM); isRole && err != nil {
			if isRoleOutage(err) {
				return credentials.Value{}, fmt.Errorf("%w: %w", errRoleUnavailable, err)
			}
			cause = "the role cannot be assumed: " + err.Error()
		}
	}
	return credentials.Value{}, errors.New("there are no credentials: " + cause)
}

func (f *firstProvider) Retrieve() (credentials.Value, error) { return f.RetrieveWithCredContext(nil) }

func (f *firstProvider) IsExpired() bool {
	return f.current == nil || f.current.IsExpired()
}
