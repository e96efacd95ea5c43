//go:build unix

// Package s3test starts SeaweedFS on loopback as an S3 server for tests.
package s3test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The server's only bucket, and its credentials.
const Bucket, Key, Secret = "backups", "test-key", "test-secret"

const identities = `{"identities":[{"name":"test","actions":["Admin","Read","Write","List"],` +
	`"credentials":[{"accessKey":"` + Key + `","secretKey":"` + Secret + `"}]}]}`

// Server is an S3 server behind a proxy that can inject faults.
type Server struct {
	URL string

	client *minio.Core
	fault  atomic.Pointer[Fault]
}

// Fault handles a request instead of the server, which is next.
type Fault func(w http.ResponseWriter, r *http.Request, next http.Handler)

// Down is the Fault of a server that resets every connection.
func Down(http.ResponseWriter, *http.Request, http.Handler) { panic(http.ErrAbortHandler) }

// Inject replaces the fault. nil ends it.
func (s *Server) Inject(f Fault) { s.fault.Store(&f) }

// Env returns the variables with which a process reaches the server.
func (s *Server) Env() []string {
	return []string{"AWS_ENDPOINT_URL_S3=" + s.URL, "AWS_ACCESS_KEY_ID=" + Key, "AWS_SECRET_ACCESS_KEY=" + Secret,
		"AWS_SESSION_TOKEN=", "AWS_REGION=us-east-1", "AWS_EC2_METADATA_DISABLED=true"}
}

// Uploads counts the unfinished uploads.
func (s *Server) Uploads(t testing.TB) int {
	found, err := s.client.ListMultipartUploads(t.Context(), Bucket, "", "", "", "", 0)
	require.NoError(t, err)
	return len(found.Uploads)
}

// Start starts a server that ends with the test. Without the program weed the test is skipped, and fails with
// ALL_STORES=1.
func Start(t testing.TB) *Server {
	t.Helper()
	if _, err := exec.LookPath("weed"); err != nil {
		require.Empty(t, os.Getenv("ALL_STORES"), "%v: install seaweedfs from conda-forge", err)
		t.Skip(err)
	}
	dir, ports := t.TempDir(), freePorts(t, 8)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "s3.json"), []byte(identities), 0o600))
	args := []string{
		"server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-dir=.", "-master.telemetry=false", "-s3",
		"-s3.config=s3.json", "-s3.port.iceberg=0", "-master.volumeSizeLimitMB=1024", "-volume.max=100",
		"-master.electionTimeout=200ms", "-master.heartbeatInterval=50ms",
		"-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock",
	}
	for i, part := range []string{"s3", "master", "volume", "filer"} {
		args = append(args, "-"+part+".port="+ports[2*i], "-"+part+".port.grpc="+ports[2*i+1])
	}
	var log strings.Builder
	cmd := exec.CommandContext(context.WithoutCancel(t.Context()), "weed", args...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, []string{"HOME=" + dir}, &log, &log
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		if _ = cmd.Wait(); t.Failed() {
			t.Logf("log of SeaweedFS:\n%s", log.String()[max(log.Len()-2000, 0):])
		}
	})

	s, address := &Server{}, "127.0.0.1:"+ports[0]
	var err error
	s.client, err = minio.NewCore(address,
		&minio.Options{Creds: credentials.NewStaticV4(Key, Secret, ""), Region: "us-east-1", MaxRetries: 1})
	require.NoError(t, err)
	require.EventuallyWithT(t, func(c *assert.CollectT) { assert.NoError(c, s.probe(t.Context())) },
		2*time.Minute, 200*time.Millisecond)

	next := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: address})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f := s.fault.Load(); f != nil && *f != nil {
			(*f)(w, r, next)
		} else {
			next.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(proxy.Close)
	s.URL = proxy.URL
	return s
}

// probe creates the bucket, and returns nil once it takes data.
func (s *Server) probe(ctx context.Context) error {
	made := s.client.MakeBucket(ctx, Bucket, minio.MakeBucketOptions{})
	_, err := s.client.Client.PutObject(ctx, Bucket, "probe", strings.NewReader("x"), 1, minio.PutObjectOptions{})
	if err != nil {
		return fmt.Errorf("%w (making the bucket: %v)", err, made) //nolint:errorlint // it may be nil
	}
	return nil
}

func freePorts(t testing.TB, n int) (ports []string) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		defer l.Close() // at the end, so that all differ
		ports = append(ports, strconv.Itoa(l.Addr().(*net.TCPAddr).Port))
	}
	return ports
}

// EnableVersioning makes the bucket keep the objects that are deleted.
func (s *Server) EnableVersioning(t testing.TB) {
	require.NoError(t, s.client.EnableVersioning(t.Context(), Bucket))
}

// Download copies an object to a file.
func (s *Server) Download(t testing.TB, object, path string) {
	require.NoError(t, s.client.FGetObject(t.Context(), Bucket, object, path, minio.GetObjectOptions{}))
}
