package location

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5" //nolint:gosec // the protocol's check against corruption in transit
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// A backup is a multipart upload, which the server shows as an object only once it is completed. An upload has at most
// 10 000 parts, and some servers require that all but the last have one size. So that size is chosen before the size of
// the backup is known, with room for growth.
const (
	minPartBytes = 16 << 20
	maxPartBytes = 525 << 20 // enough for the 5 TiB to which S3 limits an object
	maxParts     = 10_000
	growth       = 4

	abortTimeout = 3 * time.Second
)

// ErrTooLarge means that a backup has outgrown the parts of its upload. See Location.Expect.
var ErrTooLarge = errors.New("it is too large for 10000 parts")

func partSize(expected int64) int {
	const mib = 1 << 20
	return int(min(max((expected/maxParts*growth/mib+1)*mib, minPartBytes), maxPartBytes))
}

// bucket is a store under a prefix of an S3 bucket.
type bucket struct {
	client *minio.Core
	name   string
	prefix string // empty, or ends in a slash

	partBytes int
	retry     retries
	reached   *atomic.Bool // a connection to the server has been made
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
	return &bucket{
		client: client, name: name, prefix: prefix, partBytes: minPartBytes, retry: defaultRetries,
		reached: new(atomic.Bool),
	}, err
}

func (b *bucket) path(name string) string { return "s3://" + b.name + "/" + b.prefix + name }

func (b *bucket) prepare(bool) error { return nil }

// list continues after the last name that it has received, so a failure repeats one page only.
func (b *bucket) list(ctx context.Context, after string) (files []Entry, err error) {
	for done := false; !done && err == nil; {
		err = b.request(ctx, b.retry, "", func(ctx context.Context, progress func()) error {
			o := minio.ListObjectsOptions{Prefix: b.prefix + namePrefix, FetchOwner: new(false)}
			if after != "" {
				o.StartAfter = b.prefix + after
			}
			had, failure := len(files), error(nil)
			for object := range b.client.ListObjectsIter(ctx, b.name, o) {
				if object.Err != nil {
					failure = object.Err
					break
				}
				progress()
				name := strings.TrimPrefix(object.Key, b.prefix)
				if b.prefix+name > o.StartAfter && !strings.HasSuffix(name, "/") {
					files, after = append(files, Entry{Name: name, Bytes: object.Size}), name
				}
			}
			failure = cmp.Or(failure, ctx.Err()) // which ends the listing without an error
			done = failure == nil
			if len(files) > had {
				return nil
			}
			return failure
		})
	}
	return files, err
}

func (b *bucket) open(ctx context.Context, name string) (*File, error) {
	var info minio.ObjectInfo
	err := b.request(ctx, b.retry, name, func(ctx context.Context, _ func()) (err error) {
		info, err = b.client.StatObject(ctx, b.name, b.prefix+name, minio.StatObjectOptions{})
		return err
	})
	if err != nil {
		return nil, err
	}
	read := func(p []byte, offset int64) (int, error) { return b.readRange(ctx, name, info.ETag, p, offset) }
	return &File{
		Path: b.path(name), Size: info.Size, content: readerAt(read), close: func() error { return nil },
		versioned: info.VersionID != "" && info.VersionID != "null",
	}, nil
}

type readerAt func(p []byte, offset int64) (int, error)

func (r readerAt) ReadAt(p []byte, offset int64) (int, error) { return r(p, offset) }

// readRange fills p from within an object, and resumes where a download breaks off. It is pinned to the ETag, because
// a version ID would need another permission.
func (b *bucket) readRange(ctx context.Context, name, etag string, p []byte, offset int64) (n int, err error) {
	for n < len(p) && err == nil {
		err = b.request(ctx, b.retry, name, func(ctx context.Context, progress func()) error {
			var o minio.GetObjectOptions
			first, last := offset+int64(n), offset+int64(len(p))-1
			if err := errors.Join(o.SetRange(first, last), o.SetMatchETag(etag)); err != nil {
				return err
			}
			body, info, header, err := b.client.GetObject(ctx, b.name, b.prefix+name, o)
			if err != nil {
				return err
			}
			defer body.Close()
			if info.ETag != "" && info.ETag != etag { // not every server checks If-Match
				return errors.New("the object was replaced during the download")
			}
			if first > 0 && !strings.HasPrefix(header.Get("Content-Range"), fmt.Sprintf("bytes %d-", first)) {
				return errors.New("the server ignores the requested range: download the file, and name that copy")
			}
			more, err := io.ReadFull(progressReader{body, progress}, p[n:])
			n += more
			if more == 0 {
				return fmt.Errorf("%w: %s", errBrokenOff, err.Error()) // not to be taken for the file's end
			}
			return nil
		})
	}
	return n, err
}

func (b *bucket) write(ctx context.Context, name string, fill func(io.Writer) error) error {
	u := &upload{bucket: b, ctx: ctx, object: name}
	err := b.request(ctx, b.retry, name, func(ctx context.Context, _ func()) (err error) {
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
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		_ = b.abort(ctx, name, u.id) // otherwise removeUnfinished does it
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
	if u.part == nil {
		u.part = make([]byte, 0, u.partBytes)
	}
	for rest := p; len(rest) > 0 && u.failure == nil; {
		n := min(len(rest), u.partBytes-len(u.part))
		u.part, rest = append(u.part, rest[:n]...), rest[n:]
		if len(u.part) == u.partBytes {
			u.failure = u.sendPart()
		}
	}
	if u.failure != nil {
		return 0, u.failure
	}
	return len(p), nil
}

// An upload shows no progress while socket buffers of up to socketBytes drain, at slowestRate bytes a second or more.
const socketBytes, slowestRate = 4 << 20, 256 << 10

func (u *upload) sendPart() error {
	if len(u.parts) == maxParts {
		return fmt.Errorf("%s: %w of %d MiB", u.path(u.object), ErrTooLarge, u.partBytes>>20)
	}
	sum := md5.Sum(u.part) //nolint:gosec // see the import
	o := minio.PutObjectPartOptions{Md5Base64: base64.StdEncoding.EncodeToString(sum[:]), DisableContentSha256: true}
	number := len(u.parts) + 1
	var sent minio.ObjectPart
	r := u.retry
	r.stall += time.Duration(min(len(u.part), socketBytes)) * time.Second / slowestRate
	err := u.request(u.ctx, r, u.object, func(ctx context.Context, progress func()) (err error) {
		// The body cannot seek, so the library leaves retries to request, which makes a new one.
		body := progressReader{bytes.NewReader(u.part), progress}
		sent, err = u.client.PutObjectPart(ctx, u.name, u.prefix+u.object, u.id, number, body, int64(len(u.part)), o)
		return err
	})
	u.parts = append(u.parts, minio.CompletePart{PartNumber: number, ETag: sent.ETag})
	u.size, u.part = u.size+int64(len(u.part)), u.part[:0]
	return err
}

func (u *upload) complete() error {
	if len(u.part) > 0 || len(u.parts) == 0 {
		if err := u.sendPart(); err != nil {
			return err
		}
	}
	_, err := u.open(u.ctx, u.object) // not every server has conditional writes
	switch {
	case err == nil:
		return errExists(u.path(u.object))
	case isTemporary(err):
		return err
	}
	err = u.request(u.ctx, completeRetries, u.object, func(ctx context.Context, _ func()) error {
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

func (b *bucket) abort(ctx context.Context, name, id string) error {
	err := b.request(ctx, deleteRetries, name, func(ctx context.Context, _ func()) error {
		return b.client.AbortMultipartUpload(ctx, b.name, b.prefix+name, id)
	})
	if reply, _ := errors.AsType[minio.ErrorResponse](err); reply.Code == minio.NoSuchUpload {
		return nil
	}
	return err
}

func (b *bucket) remove(ctx context.Context, name string) error {
	return b.request(ctx, deleteRetries, name, func(ctx context.Context, _ func()) error {
		return b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
	})
}

// removeUnfinished looks at the first thousand uploads. The next call sees the others.
func (b *bucket) removeUnfinished(ctx context.Context, matches func(string, time.Time) bool) error {
	var found minio.ListMultipartUploadsResult
	err := b.request(ctx, b.retry, "", func(ctx context.Context, _ func()) (err error) {
		found, err = b.client.ListMultipartUploads(ctx, b.name, b.prefix+namePrefix, "", "", "", 0)
		return err
	})
	for _, u := range found.Uploads {
		if name := strings.TrimPrefix(u.Key, b.prefix); matches(name, u.Initiated) {
			err = cmp.Or(err, b.abort(ctx, name, u.UploadID))
		}
	}
	return err
}
