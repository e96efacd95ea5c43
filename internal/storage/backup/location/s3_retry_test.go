//go:build unix

package location

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// fakeS3 has one object, and lists any names. fault may handle a request instead.
type fakeS3 struct {
	mu     sync.Mutex
	fault  func(http.ResponseWriter, *http.Request) bool
	parts  map[int][]byte
	object []byte
	names  []string
	lists  int
}

func (s *fakeS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	if s.fault != nil && s.fault(w, r) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	w.Header().Set("ETag", `"1"`)
	switch q := r.URL.Query(); {
	case q.Has("list-type"):
		s.lists++
		first, _ := slices.BinarySearch(s.names, max(q.Get("start-after"), q.Get("continuation-token"))+"\x00")
		page := s.names[first:min(first+1000, len(s.names))]
		fmt.Fprint(w, "<ListBucketResult>")
		for _, name := range page {
			fmt.Fprintf(w, "<Contents><Key>%s</Key></Contents>", name)
		}
		if first+len(page) < len(s.names) {
			fmt.Fprint(w, "<IsTruncated>true</IsTruncated>")
			fmt.Fprintf(w, "<NextContinuationToken>%s</NextContinuationToken>", page[999])
		}
		fmt.Fprint(w, "</ListBucketResult>")
	case q.Has("uploads"):
		fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
	case r.Method == http.MethodPut:
		n, _ := strconv.Atoi(q.Get("partNumber"))
		s.parts[n] = body
	case r.Method == http.MethodPost:
		for n := range len(s.parts) {
			s.object = append(s.object, s.parts[n+1]...)
		}
		fmt.Fprint(w, "<CompleteMultipartUploadResult><Bucket>b</Bucket></CompleteMultipartUploadResult>")
	case r.Method == http.MethodDelete:
		w.WriteHeader(http.StatusNoContent)
	case s.object == nil:
		w.WriteHeader(http.StatusNotFound)
	default:
		http.ServeContent(w, r, "", at(0), bytes.NewReader(s.object))
	}
}

func newFakeS3(t *testing.T) (*fakeS3, *Location) {
	s := &fakeS3{parts: map[int][]byte{}}
	server, transport := bubble.Serve(t, s), bubble.Client(t).Transport.(*http.Transport)
	dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		return transport.DialContext(ctx, network, address)
	}
	defer func() { dial = nil }()
	l, err := New("s3://bucket", server.URL)
	require.NoError(t, err)
	l.store.(*bucket).partBytes = 64
	return s, l
}

func setFakeCredentials(t *testing.T) {
	setEnv(t, "AWS_ACCESS_KEY_ID=key", "AWS_SECRET_ACCESS_KEY=secret", "AWS_REGION=us-east-1",
		"AWS_EC2_METADATA_DISABLED=true")
}

// Each operation outlasts half a minute of faults, and gives up on lasting ones.
func TestBucketOutages(t *testing.T) {
	setFakeCredentials(t)
	for name, fail := range map[string]http.HandlerFunc{
		"throttled": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) },
		"reset":     func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"stalled":   func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
	} {
		bubble.Run(t, name, func(t *testing.T) {
			s, l := newFakeS3(t)
			var until time.Time
			outage := func(d time.Duration) {
				s.mu.Lock()
				defer s.mu.Unlock()
				until = time.Now().Add(d)
			}
			s.fault = func(w http.ResponseWriter, r *http.Request) bool {
				s.mu.Lock()
				down := time.Now().Before(until)
				s.mu.Unlock()
				if down {
					fail(w, r)
				}
				return down
			}
			ctx, content := t.Context(), bytes.Repeat([]byte("0123456789"), 20)
			require.NoError(t, l.Write(ctx, "x", func(w io.Writer) error {
				outage(30 * time.Second)
				return filling(content, nil)(w)
			}))
			f, err := l.store.open(ctx, "x")
			require.NoError(t, err)
			outage(30 * time.Second)
			got, err := io.ReadAll(f.Reader())
			require.NoError(t, err)
			assert.Equal(t, content, got)
			outage(8 * time.Second)
			assert.NoError(t, l.Remove(ctx, "x"))
			outage(30 * time.Second)
			_, err = l.List(ctx)
			assert.NoError(t, err)

			outage(2 * time.Minute)
			_, err = l.List(ctx)
			assert.ErrorAs(t, err, new(*ServerError))
		})
	}
}

func TestPartsHaveOneSize(t *testing.T) {
	setFakeCredentials(t)
	bubble.Test(t, func(t *testing.T) {
		s, l := newFakeS3(t)
		require.NoError(t, l.Write(t.Context(), "x", filling(make([]byte, 64*1010), nil)))
		assert.Len(t, s.parts, 1010)
	})
	for _, size := range []int64{0, 100 << 30, 1 << 40, 5 << 40} {
		assert.GreaterOrEqual(t, int64(partSize(size))*maxParts, min(growth*size, 5<<40))
	}
}

func TestLongListings(t *testing.T) {
	setFakeCredentials(t)
	bubble.Test(t, func(t *testing.T) {
		s, l := newFakeS3(t)
		for hour := range 8640 {
			s.names = append(s.names, Name(at(hour), clusterA))
		}
		newest, err := l.ListNewest(t.Context(), 1000, at(8640-1500))
		require.NoError(t, err)
		require.Len(t, newest, 1000)
		assert.Equal(t, s.names[8639], newest[999].Name)
		assert.Equal(t, 2, s.lists)

		s.fault = func(http.ResponseWriter, *http.Request) bool {
			bubble.Sleep(8 * time.Second)
			return false
		}
		all, err := l.List(t.Context())
		require.NoError(t, err)
		assert.Len(t, all, 8640)
	})
}

// Some servers take minutes to complete an upload, and refuse a repeat of the request meanwhile.
func TestASlowCompletionIsAwaited(t *testing.T) {
	setFakeCredentials(t)
	bubble.Test(t, func(t *testing.T) {
		s, l := newFakeS3(t)
		var first sync.Once
		done := time.Now().Add(4 * time.Minute)
		s.fault = func(w http.ResponseWriter, r *http.Request) bool {
			if r.Method != http.MethodPost || !r.URL.Query().Has("uploadId") || time.Now().After(done) {
				return false
			}
			isFirst := false
			if first.Do(func() { isFirst = true }); isFirst {
				<-r.Context().Done()
			}
			w.WriteHeader(http.StatusInternalServerError)
			return true
		}
		require.NoError(t, l.Write(t.Context(), Name(at(1), ""), filling([]byte("content"), nil)))
		assert.Equal(t, "content", string(s.object))
	})
}

func TestTransientErrorsAreRetried(t *testing.T) {
	setFakeCredentials(t)
	for _, c := range []struct {
		method string
		status int
		body   string
	}{
		{http.MethodPost, http.StatusOK, "<Error><Code>ServiceUnavailable</Code></Error>"},
		{http.MethodPost, http.StatusOK, "   "},
		{http.MethodPut, http.StatusBadRequest, "<Error><Code>IncompleteBody</Code></Error>"},
		{http.MethodPut, http.StatusBadRequest, "<Error><Code>BadDigest</Code></Error>"},
	} {
		bubble.Run(t, c.body, func(t *testing.T) {
			s, l := newFakeS3(t)
			until := time.Now().Add(5 * time.Second)
			s.fault = func(w http.ResponseWriter, r *http.Request) bool {
				if r.Method != c.method || !r.URL.Query().Has("uploadId") || time.Now().After(until) {
					return false
				}
				w.WriteHeader(c.status)
				fmt.Fprint(w, c.body)
				return true
			}
			require.NoError(t, l.Write(t.Context(), Name(at(1), ""), filling([]byte("content"), nil)))
		})
	}
}

// The beginning of the object must not be taken for a later part of it.
func TestAServerThatIgnoresRanges(t *testing.T) {
	setFakeCredentials(t)
	bubble.Test(t, func(t *testing.T) {
		s, l := newFakeS3(t)
		s.object = []byte("content")
		s.fault = func(_ http.ResponseWriter, r *http.Request) bool {
			r.Header.Del("Range")
			return false
		}
		_, err := l.store.(*bucket).readRange(t.Context(), "name", "1", make([]byte, 3), 4)
		require.ErrorContains(t, err, "range")
	})
}

// An outage of the source of credentials is retried like one of the bucket. A refusal is not.
func TestCredentialsOutage(t *testing.T) {
	for status, recovers := range map[int]bool{0: true, 429: true, 503: true, 403: false} {
		bubble.Run(t, strconv.Itoa(status), func(t *testing.T) {
			until := time.Now().Add(30 * time.Second)
			role := bubble.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				switch {
				case time.Now().After(until):
					fmt.Fprint(w, `{"AccessKeyId":"k","SecretAccessKey":"s","Expiration":"2100-01-01T00:00:00Z"}`)
				case status == 0:
					panic(http.ErrAbortHandler)
				default:
					w.WriteHeader(status)
				}
			}))
			setEnv(t, "AWS_ACCESS_KEY_ID=", "AWS_ACCESS_KEY=", "AWS_SHARED_CREDENTIALS_FILE="+t.TempDir()+"/none",
				"AWS_CONFIG_FILE="+t.TempDir()+"/none", "AWS_WEB_IDENTITY_TOKEN_FILE=", "AWS_REGION=us-east-1",
				"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=",
				"AWS_CONTAINER_CREDENTIALS_FULL_URI="+role.URL)
			_, l := newFakeS3(t)
			_, err := l.List(t.Context())
			assert.Equal(t, recovers, err == nil, err)
		})
	}
}
