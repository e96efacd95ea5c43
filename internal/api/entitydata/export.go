package entitydata

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/export"
	"github.com/droverhq/drover/internal/storage/backup"
)

// Export implements httpapi.Data. It converts a backup of the type while that is being taken.
func (s Service) Export(ctx context.Context, r spec.ExportRequest, to io.Writer) error {
	if err := s.Cluster.CheckData(r.Type); err != nil {
		return err
	}
	taking, cancel := context.WithCancel(ctx)
	defer cancel()
	rows, pipe := io.Pipe()
	taken := make(chan error, 1)
	go func() {
		err := backup.Take(taking, backup.OneType(s.Backups, r.Type), pipe, backup.Options{})
		pipe.CloseWithError(err)
		taken <- err
	}()
	out := &pacedWriter{to: to, resumed: time.Now()}
	err := export.Write(out, progressReader{rows, out}, export.Options{
		Type: r.Type, Prefix: r.Prefix, Log: r.Log, Alarms: r.Alarms, Summary: r.Summary, WrittenBy: r.WrittenBy,
		Convert: func(all []keeper.Stored) ([]keeper.Exported, error) { return s.Cluster.Convert(ctx, r.Type, all) },
	})
	rows.Close()
	if _, explained := errors.AsType[*problem.Error](err); explained {
		cancel()
		<-taken //nolint:errcheck // it only says that it was cancelled
		return err
	}
	// Otherwise the backup has ended, and its own error has the kind and the hint.
	if cause := <-taken; cause != nil && !errors.Is(cause, io.ErrClosedPipe) {
		return cause
	}
	return err
}

// progressEvery is well below the idle timeouts of clients and proxies.
const progressEvery = 10 * time.Second

// progressReader makes an empty write whenever rows have arrived for a while without yielding a line.
type progressReader struct {
	rows io.Reader
	out  *pacedWriter
}

func (r progressReader) Read(p []byte) (int, error) {
	if time.Since(r.out.resumed) >= progressEvery {
		if _, err := r.out.Write(nil); err != nil {
			return 0, err
		}
	}
	return r.rows.Read(p)
}

// maxPause bounds a pause of an export, whose lines may have taken long because they waited for a disk.
const maxPause = 50 * time.Millisecond

// pacedWriter pauses after each write for as long as its lines took to produce. The owners read only one page ahead, so
// they pause too, and an export leaves the processors to callers for half of the time.
type pacedWriter struct {
	to      io.Writer
	resumed time.Time
}

func (w *pacedWriter) Write(lines []byte) (int, error) {
	until := time.Now().Add(min(time.Since(w.resumed), maxPause))
	n, err := w.to.Write(lines)
	time.Sleep(time.Until(until))
	w.resumed = time.Now()
	return n, err
}
