package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
)

// backupSilence is how long a node may send nothing of a backup. It gives up on a shard well before that.
const backupSilence = 5 * time.Minute

// BackupStream is a backup as it arrives from a node.
type BackupStream struct {
	io.Reader
	// Recipients is the value of spec.RecipientsHeader. It is empty for a release without backup.recipients.
	Recipients string
}

// Backup has the cluster make a backup, and gives it to read as it comes. It is not encrypted: the caller does that.
func (c *Client) Backup(ctx context.Context, read func(BackupStream) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(backupSilence, func() { cancel(errors.New("the node has sent nothing for 5 minutes")) })
	defer silence.Stop()
	r := request{method: http.MethodPost, path: "/cluster/backup"}
	r.header = http.Header{spec.CompressionHeader: {spec.Zstandard}, spec.EncryptionHeader: {spec.EncryptedByClient}}
	resp, err := c.send(ctx, r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode >= 300 {
		_, err := c.bodyOf(resp)
		return err
	}
	return read(BackupStream{heard{resp.Body, silence}, resp.Header.Get(spec.RecipientsHeader)})
}

// heard begins the silence anew with each read.
type heard struct {
	from    io.Reader
	silence *time.Timer
}

func (h heard) Read(p []byte) (int, error) {
	h.silence.Reset(backupSilence)
	return h.from.Read(p)
}

// Restore sends a backup, and returns once the cluster serves the types in only, or else all of them.
func (c *Client) Restore(ctx context.Context, from io.Reader, only ...string) error {
	return c.restore(ctx, from, only, url.Values{})
}

// RestoreHeld is Restore, and holds workers, effects, alarms, feeds and scheduled backups.
func (c *Client) RestoreHeld(ctx context.Context, from io.Reader, only ...string) error {
	return c.restore(ctx, from, only, url.Values{"hold": {"1"}})
}

func (c *Client) restore(ctx context.Context, from io.Reader, only []string, query url.Values) error {
	r := request{method: http.MethodPost, path: "/cluster/restore", contentType: spec.BackupType, stream: from}
	r.query = query
	if len(only) > 0 {
		r.query.Set("types", strings.Join(only, ","))
	}
	resp, err := c.send(ctx, r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = c.bodyOf(resp)
	return err
}
