//go:build unix

package location

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/backup/location/s3test"
)

const clusterA, clusterB = "aaaaaaaa-0000-0000-0000-000000000001", "bbbbbbbb-0000-0000-0000-000000000002"

func at(hour int) time.Time { return time.Date(2026, 1, 1, hour, 0, 0, 0, time.UTC) }

func before(cluster string, at time.Time) func(Entry) bool {
	return func(e Entry) bool { return e.Cluster == cluster && e.Began.Before(at) }
}

func filling(content []byte, result error) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(content)
		return errors.Join(err, result)
	}
}

func contentOf(t *testing.T, arg, cluster string) []byte {
	t.Helper()
	f, err := Open(t.Context(), arg, "", cluster)
	require.NoError(t, err)
	defer f.Close()
	content, err := io.ReadAll(f.Reader())
	require.NoError(t, err)
	return content
}

func severalParts() []byte {
	content := make([]byte, minPartBytes+readBytes/8+17)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	return content
}

// checkLocation holds for a directory and a bucket alike.
func checkLocation(t *testing.T, where string) {
	ctx, large := t.Context(), severalParts()
	l, err := New(where, "")
	require.NoError(t, err)
	require.NoError(t, l.Prepare(true))
	require.NoError(t, l.Write(ctx, Name(at(2), clusterA), filling(large, nil)))
	require.NoError(t, l.Write(ctx, Name(at(1), ""), filling([]byte("manual"), nil)))
	require.NoError(t, l.Write(ctx, "drover-notes.txt", filling([]byte("other"), nil)))
	assert.True(t, bytes.Equal(large, contentOf(t, where+"/", "")))
	assert.Equal(t, "manual", string(contentOf(t, l.Path(Name(at(1), "")), "")))

	assert.ErrorIs(t, l.Write(ctx, Name(at(3), clusterA), filling(large, io.ErrUnexpectedEOF)), io.ErrUnexpectedEOF)
	assert.Error(t, l.Write(ctx, Name(at(1), ""), filling([]byte("again"), nil)))
	_, _, err = Target(ctx, l.Path(Name(at(1), "")), "")
	assert.Error(t, err)
	backups, err := l.List(ctx)
	require.NoError(t, err)
	assert.Equal(t, []Entry{
		{Name: Name(at(1), ""), Began: at(1), Bytes: 6, Manual: true},
		{Name: Name(at(2), clusterA), Began: at(2), Cluster: clusterA, Bytes: int64(len(large))},
	}, backups)

	require.NoError(t, l.Write(ctx, Name(at(4), clusterB), filling([]byte("b"), nil)))
	_, err = Open(ctx, where, "", "")
	assert.ErrorContains(t, err, clusterA)
	assert.ErrorContains(t, err, clusterB)
	assert.Len(t, contentOf(t, where, "aaaa"), len(large))
	_, err = Open(ctx, where, "", "c")
	assert.Error(t, err)
	require.NoError(t, l.Remove(ctx, Name(at(2), clusterA)))
	assert.Equal(t, "b", string(contentOf(t, where, "")))
}

func TestDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new")
	checkLocation(t, dir)

	l, _ := New(dir, "")
	kept := []string{Name(at(9), clusterA), Name(at(5), clusterB), Name(at(5), "")}
	for _, name := range append(kept, Name(at(5), clusterA)) {
		require.NoError(t, os.WriteFile(l.Path(name+".123.partial"), nil, 0o600))
	}
	require.NoError(t, l.RemoveUnfinished(t.Context(), before(clusterA, at(6))))
	left, _ := filepath.Glob(l.Path("*.partial"))
	assert.Len(t, left, len(kept))
	assert.NoFileExists(t, l.Path(Name(at(5), clusterA)+".123.partial"))
}

func TestADoubtfulNewestBackupIsNotChosen(t *testing.T) {
	dir := t.TempDir()
	add := func(name string) { require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(name), 0o600)) }
	add(Name(at(1), clusterA))
	add(Name(at(2), ""))
	_, err := Open(t.Context(), dir, "", clusterA)
	assert.ErrorContains(t, err, Name(at(2), ""))
	_, err = Open(t.Context(), dir, "", "")
	assert.ErrorContains(t, err, Name(at(2), ""), "the manual backup may be of another cluster")

	future := Name(time.Now().Add(48*time.Hour), "")
	add(future)
	_, err = Open(t.Context(), dir, "", "")
	assert.ErrorContains(t, err, future)
	assert.Equal(t, future, string(contentOf(t, filepath.Join(dir, future), "")))
}

func setEnv(t *testing.T, vars ...string) {
	for _, v := range vars {
		name, value, _ := strings.Cut(v, "=")
		t.Setenv(name, value)
	}
}

// once injects a fault into the first request that matches.
func once(matches func(*http.Request) bool, fault s3test.Fault) (s3test.Fault, *atomic.Bool) {
	var done atomic.Bool
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if matches(r) && done.CompareAndSwap(false, true) {
			fault(w, r, next)
		} else {
			next.ServeHTTP(w, r)
		}
	}, &done
}

// halfAnswer passes a request on, and breaks off in the middle of the answer.
func halfAnswer(w http.ResponseWriter, r *http.Request, next http.Handler) {
	whole := httptest.NewRecorder()
	if next.ServeHTTP(whole, r); r.Method == http.MethodGet {
		for name, values := range whole.Header() {
			w.Header()[name] = values
		}
		w.WriteHeader(whole.Code)
		_, _ = w.Write(whole.Body.Bytes()[:whole.Body.Len()/2])
	}
	panic(http.ErrAbortHandler)
}

func TestBucket(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a server")
	}
	server := s3test.Start(t)
	setEnv(t, server.Env()...)
	checkLocation(t, "s3://"+s3test.Bucket+"/some prefix/ü")
	for name, missing := range map[string]bool{s3test.Bucket: false, "misspelt": true} {
		l, err := New("s3://"+name, "")
		require.NoError(t, err)
		assert.Equal(t, missing, l.MissingBucket(t.Context()) != "", name)
	}
	assert.Zero(t, server.Uploads(t), "a failed upload is aborted")

	l, err := New("s3://"+s3test.Bucket, "")
	require.NoError(t, err)
	large := severalParts()
	for hour, matches := range []func(*http.Request) bool{
		func(r *http.Request) bool { return r.URL.Query().Get("partNumber") == "2" },
		func(r *http.Request) bool { return r.Method == http.MethodPost && r.URL.Query().Has("uploadId") },
		func(r *http.Request) bool { return r.Header.Get("Range") != "" },
	} {
		t.Run(fmt.Sprint("lost answer ", hour), func(t *testing.T) {
			fault, injected := once(matches, halfAnswer)
			server.Inject(fault)
			require.NoError(t, l.Write(t.Context(), Name(at(hour), clusterA), filling(large, nil)))
			assert.True(t, bytes.Equal(large, contentOf(t, l.Path(""), "")))
			assert.True(t, injected.Load())
		})
	}

	t.Run("outage", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		err := l.Write(ctx, Name(at(7), clusterA), func(w io.Writer) error {
			server.Inject(s3test.Down)
			time.AfterFunc(time.Second, cancel)
			return filling(large, nil)(w)
		})
		assert.ErrorContains(t, err, strings.TrimPrefix(server.URL, "http://"))
		server.Inject(nil)
		require.NoError(t, l.RemoveUnfinished(t.Context(), before(clusterB, at(8))))
		assert.Equal(t, 1, server.Uploads(t))
		require.NoError(t, l.RemoveUnfinished(t.Context(), before(clusterA, at(8))))
		assert.Zero(t, server.Uploads(t))
		backups, err := l.List(t.Context())
		require.NoError(t, err)
		assert.Len(t, backups, 3)
	})

	t.Run("wrong secret", func(t *testing.T) {
		t.Setenv("AWS_SECRET_ACCESS_KEY", "hunter2")
		_, err := Open(t.Context(), l.Path(""), "", "")
		require.Error(t, err)
		assert.NotContains(t, err.Error(), "hunter2")
	})
}

func TestOnlyAVariableTurnsRolesOn(t *testing.T) {
	setEnv(t, "AWS_WEB_IDENTITY_TOKEN_FILE=", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=",
		"AWS_CONTAINER_CREDENTIALS_FULL_URI=", "AWS_EC2_METADATA_DISABLED=")
	without := len(providers())
	t.Setenv("AWS_EC2_METADATA_DISABLED", "false")
	assert.Len(t, providers(), without+1)
}

func TestBadLocationsAreRefused(t *testing.T) {
	for _, where := range []string{
		"", "gs://bucket", "s3://", "s3:/bucket", "s3://key:hunter2@bucket", "s3://bucket/a?b=hunter2",
		"s3://bucket/a//b", "s3://bucket/./a", "s3://bucket/a/../b", "s3://bucket/..",
	} {
		_, err := New(where, "http://127.0.0.1:1")
		require.Error(t, err, where)
		assert.NotContains(t, err.Error(), "hunter2")
	}
	_, err := New("s3://bucket", "127.0.0.1:1")
	assert.Error(t, err)
}

func FuzzNames(f *testing.F) {
	f.Add(Name(at(1), clusterA))
	f.Add(Name(at(1), ""))
	f.Add(Entry{Began: at(1), Cluster: clusterA, Number: 7, Timeline: 9, Manual: true, Incomplete: true}.name())
	f.Add("drover-20260101T000000.000Z-.backup")
	f.Fuzz(func(t *testing.T, name string) {
		if e, ok := parseName(name); ok {
			require.Equal(t, name, e.name())
			require.NotContains(t, name, "/")
		}
	})
}

// Of several backups that finish under one name at once, exactly one succeeds, and the file is its own.
func TestConcurrentBackupsNeverOverwrite(t *testing.T) {
	const writers = 8
	dir := t.TempDir()
	for round := range 20 {
		path := filepath.Join(dir, fmt.Sprint(round))
		var written, done sync.WaitGroup
		written.Add(writers)
		errs := make([]error, writers)
		for i := range errs {
			done.Go(func() {
				errs[i] = directory(dir).write(t.Context(), fmt.Sprint(round), func(w io.Writer) error {
					_, err := w.Write([]byte{byte(i)})
					written.Done()
					written.Wait()
					return err
				})
			})
		}
		done.Wait()
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		for i, err := range errs {
			if i == int(content[0]) {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, "already exists")
			}
		}
	}
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	assert.Len(t, left, 20)
}
