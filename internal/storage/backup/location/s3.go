package location

import (
	"bytes"
	"context"
	"crypto/md5" //nolint:gosec // the protocol's check against corruption in transit
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// A backup is a multipart upload, which the server shows as an object only once it is completed. Its size is not known
// in advance, and an upload has at most 10 000 parts. So parts begin small, and double after every thousand.
const (
	firstPartBytes = 8 << 20
	partsPerSize   = 1000
	maxParts       = 10_000

	// requestTimeout is that of a request with its retries, for each firstPartBytes of its body.
	requestTimeout = time.Minute
	// completeTimeout is longer, because some servers copy the parts.
	completeTimeout = 15 * time.Minute
	abortTimeout    = 3 * time.Second
)

// bucket is a store under a prefix of an S3 bucket.
type bucket struct {
	client *minio.Core
	name   string
	prefix string // empty, or ends in a slash
}

func newBucket(where, endpoint string) (*bucket, error) {
	name, prefix, _ := strings.Cut(where, "/")
	if strings.ContainsAny(name, "@:") || strings.ContainsAny(prefix, "?#") {
		return nil, errors.New("an s3:// URL has only a bucket and a prefix: set the endpoint and credentials apart")
	}
	if err := s3utils.CheckValidBucketName(name); err != nil {
		return nil, fmt.Errorf("s3://%.70s: %w", name, err)
	}
	if prefix = strings.Trim(prefix, "/"); prefix != "" {
		if prefix += "/"; path.Clean("/"+prefix)+"/" != "/"+prefix {
			return nil, fmt.Errorf("the prefix %.100q has //, . or .., which servers treat differently", prefix)
		}
	}
	client, err := newClient(endpoint)
	return &bucket{client, name, prefix}, err
}

func (b *bucket) path(name string) string { return "s3://" + b.name + "/" + b.prefix + name }

// request runs one with a timeout, and names the object and the server in its error.
func (b *bucket) request(
	ctx context.Context, timeout time.Duration, name string, do func(context.Context) error,
) error {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("no answer within %s", timeout))
	defer cancel()
	err := do(ctx)
	if ctx.Err() != nil && err != nil {
		err = context.Cause(ctx)
	}
	if err == nil {
		return nil
	}
	reply, _ := errors.AsType[minio.ErrorResponse](err)
	err = fmt.Errorf("%s at %s: %w", b.path(name), b.client.EndpointURL().Host, err)
	if reply.StatusCode == http.StatusNotFound || errors.Is(err, context.Canceled) {
		return err
	}
	return &ServerError{err}
}

// ServerError means that an S3 server cannot be reached or refuses a request, although the location may be right.
type ServerError struct{ error }

func (e *ServerError) Unwrap() error { return e.error }

func (b *bucket) list(ctx context.Context) (files []Entry, err error) {
	err = b.request(ctx, requestTimeout, "", func(ctx context.Context) error {
		for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix + "drover-"}) {
			if o.Err != nil {
				return o.Err
			}
			files = append(files, Entry{Name: strings.TrimPrefix(o.Key, b.prefix), Bytes: o.Size})
		}
		return ctx.Err() // which ends the listing without an error
	})
	return files, err
}

func (b *bucket) open(ctx context.Context, name string) (*File, error) {
	var info minio.ObjectInfo
	err := b.request(ctx, requestTimeout, name, func(ctx context.Context) (err error) {
		info, err = b.client.StatObject(ctx, b.name, b.prefix+name, minio.StatObjectOptions{})
		return err
	})
	if err != nil {
		return nil, err
	}
	read := func(p []byte, offset int64) (int, error) { return b.readRange(ctx, name, info.ETag, p, offset) }
	return &File{Path: b.path(name), Size: info.Size, content: readerAt(read), close: func() error { return nil }}, nil
}

type readerAt func(p []byte, offset int64) (int, error)

func (r readerAt) ReadAt(p []byte, offset int64) (int, error) { return r(p, offset) }

// readRange fills p from within an object. The library repeats a request, but not one whose body breaks off.
func (b *bucket) readRange(ctx context.Context, name, etag string, p []byte, offset int64) (n int, err error) {
	err = b.request(ctx, requestTimeout, name, func(ctx context.Context) (err error) {
		for try := 0; n < len(p) && try < attempts; try++ {
			var o minio.GetObjectOptions
			first, last := offset+int64(n), offset+int64(len(p))-1
			if err := errors.Join(o.SetRange(first, last), o.SetMatchETag(etag)); err != nil {
				return err
			}
			body, _, _, refused := b.client.GetObject(ctx, b.name, b.prefix+name, o)
			if refused != nil {
				return refused
			}
			var more int
			more, err = io.ReadFull(body, p[n:])
			n += more
			_ = body.Close() // it has nothing more to say
		}
		if err != nil {
			return fmt.Errorf("the download keeps breaking off: %s", err.Error()) // not to be taken for the file's end
		}
		return nil
	})
	return n, err
}

func (b *bucket) write(ctx context.Context, name string, fill func(io.Writer) error) error {
	u := &upload{bucket: b, ctx: ctx, object: name}
	err := b.request(ctx, requestTimeout, name, func(ctx context.Context) (err error) {
		u.id, err = b.client.NewMultipartUpload(ctx, b.name, b.prefix+name,
			minio.PutObjectOptions{ContentType: "application/octet-stream"})
		return err
	})
	if err != nil {
		return err
	}
	if err = fill(u); u.failure != nil {
		err = u.failure // fill may have failed for it, and say so less clearly
	} else if err == nil {
		err = u.complete()
	}
	if err != nil {
		_ = b.abort(context.WithoutCancel(ctx), abortTimeout, name, u.id) // otherwise removeUnfinished does it
	}
	return err
}

// upload is a writer that sends each full part.
type upload struct {
	*bucket
	ctx        context.Context
	object, id string

	part    []byte
	parts   []minio.CompletePart
	size    int64
	failure error
}

func (u *upload) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0 && u.failure == nil; {
		if size := firstPartBytes << (len(u.parts) / partsPerSize); cap(u.part) < size {
			u.part = make([]byte, 0, size)
		}
		n := min(len(rest), cap(u.part)-len(u.part))
		if u.part, rest = append(u.part, rest[:n]...), rest[n:]; len(u.part) == cap(u.part) {
			u.failure = u.sendPart()
		}
	}
	if u.failure != nil {
		return 0, u.failure
	}
	return len(p), nil
}

func (u *upload) sendPart() error {
	if len(u.parts) == maxParts {
		return fmt.Errorf("%s is too large for one object", u.path(u.object))
	}
	sum := md5.Sum(u.part) //nolint:gosec // see the import
	timeout := requestTimeout * time.Duration(cap(u.part)/firstPartBytes)
	return u.request(u.ctx, max(timeout, requestTimeout), u.object, func(ctx context.Context) error {
		number := len(u.parts) + 1
		sent, err := u.client.PutObjectPart(ctx, u.name, u.prefix+u.object, u.id, number, bytes.NewReader(u.part),
			int64(len(u.part)), minio.PutObjectPartOptions{
				Md5Base64: base64.StdEncoding.EncodeToString(sum[:]), DisableContentSha256: true,
			})
		u.parts = append(u.parts, minio.CompletePart{PartNumber: number, ETag: sent.ETag})
		u.size, u.part = u.size+int64(len(u.part)), u.part[:0]
		return err
	})
}

func (u *upload) complete() error {
	if len(u.part) > 0 || len(u.parts) == 0 {
		if err := u.sendPart(); err != nil {
			return err
		}
	}
	if _, err := u.open(u.ctx, u.object); err == nil { // not every server has conditional writes
		return errExists(u.path(u.object))
	}
	err := u.request(u.ctx, completeTimeout, u.object, func(ctx context.Context) error {
		_, err := u.client.CompleteMultipartUpload(ctx, u.name, u.prefix+u.object, u.id, u.parts,
			minio.PutObjectOptions{})
		return err
	})
	if err != nil { // the retry of a request whose answer was lost finds no upload
		if f, missing := u.open(u.ctx, u.object); missing == nil && f.Size == u.size {
			return nil
		}
	}
	return err
}

func (b *bucket) abort(ctx context.Context, timeout time.Duration, name, id string) error {
	return b.request(ctx, timeout, name, func(ctx context.Context) error {
		return b.client.AbortMultipartUpload(ctx, b.name, b.prefix+name, id)
	})
}

func (b *bucket) remove(ctx context.Context, name string) error {
	return b.request(ctx, requestTimeout, name, func(ctx context.Context) error {
		return b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
	})
}

// removeUnfinished looks at the first thousand uploads. The next call sees the others.
func (b *bucket) removeUnfinished(ctx context.Context, matches func(string) bool) error {
	var found minio.ListMultipartUploadsResult
	err := b.request(ctx, requestTimeout, "", func(ctx context.Context) (err error) {
		found, err = b.client.ListMultipartUploads(ctx, b.name, b.prefix+"drover-", "", "", "", 0)
		return err
	})
	for _, u := range found.Uploads {
		if name := strings.TrimPrefix(u.Key, b.prefix); err == nil && matches(name) {
			err = b.abort(ctx, requestTimeout, name, u.UploadID)
		}
	}
	return err
}
