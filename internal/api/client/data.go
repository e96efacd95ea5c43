package client

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/api/wire"
)

// exportChunk is the size from which lines are passed on.
const exportChunk = 64 << 10

// Export writes the lines of an export, whole ones in each call of to.Write. After an error they are incomplete.
func (c *Client) Export(ctx context.Context, r spec.ExportRequest, to io.Writer) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(backupSilence, func() { cancel(errors.New("the node has sent nothing for 5 minutes")) })
	defer silence.Stop()
	query := url.Values{"framed": {"1"}} // a proxy may end the response normally although the node has died
	if r.Prefix != "" {
		query.Set("prefix", r.Prefix)
	}
	if r.WrittenBy != "" {
		query.Set("written_by", r.WrittenBy)
	}
	if r.Log {
		query.Set("log", "1")
	}
	if r.Alarms {
		query.Set("alarms", "1")
	}
	if r.Summary {
		query.Set("summary", "1")
	}
	path := "/cluster/data/" + spec.Segment(string(r.Type)) + "/export"
	resp, err := c.send(ctx, request{method: http.MethodGet, path: path, query: query})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode >= 300 {
		_, err := c.bodyOf(resp)
		return err
	}
	return c.copyLines(to, bufio.NewReaderSize(heard{resp.Body, silence}, exportChunk))
}

func (c *Client) copyLines(to io.Writer, from *bufio.Reader) error {
	var chunk []byte
	for {
		line, err := from.ReadBytes('\n')
		switch {
		case err != nil:
			return &UnreachableError{Address: c.base, Err: fmt.Errorf("the export is cut off: %w", err)}
		case string(line) == "\n":
			continue
		case string(line) == spec.ExportEnd:
			_, err = to.Write(chunk)
			return err
		case bytes.HasPrefix(line, []byte(spec.ExportFailure)):
			failure, err := decode[struct{ Error wire.Problem }](c, line)
			if err != nil {
				return err
			}
			return &Error{failure.Error}
		}
		if chunk = append(chunk, line...); len(chunk) >= exportChunk {
			if _, err := to.Write(chunk); err != nil {
				return err
			}
			chunk = chunk[:0]
		}
	}
}

// importTimeout is above the time for which a node retries the lines of one batch.
const importTimeout = 10 * time.Minute

// Import sends JSON Lines.
func (c *Client) Import(ctx context.Context, r spec.ImportRequest, lines io.Reader) (spec.ImportView, error) {
	query := url.Values{}
	if r.Overwrite {
		query.Set("overwrite", "1")
	}
	if r.DryRun {
		query.Set("dry_run", "1")
	}
	if r.Log {
		query.Set("log", "1")
	}
	if r.Alarms {
		query.Set("alarms", "1")
	}
	if r.Version != 0 {
		query.Set("version", strconv.Itoa(r.Version))
	}
	return fetch[spec.ImportView](ctx, c, request{
		method: http.MethodPost, path: "/cluster/data/" + spec.Segment(string(r.Type)) + "/import", query: query,
		contentType: spec.JSONLines, stream: lines, timeout: importTimeout,
	})
}
