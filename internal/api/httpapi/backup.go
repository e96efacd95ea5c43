package httpapi

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Archivist makes and restores backups of what entities keep. Both take as long as they need.
type Archivist interface {
	// Backup writes one. After an error, what it has written is no whole backup.
	Backup(ctx context.Context, to io.Writer, compress bool) error
	// Restore restores the types in only, or else all of a backup. A cluster that does not fit is problem.Conflict.
	Restore(ctx context.Context, from io.Reader, only ...sharding.TypeName) error
	// RestoreHeld is Restore, and holds workers, effects, alarms, feeds and scheduled backups.
	RestoreHeld(ctx context.Context, from io.Reader, only ...sharding.TypeName) error
}

var compressionParam = param{
	Name:  spec.CompressionHeader,
	Doc:   "compress the backup",
	OneOf: []string{spec.Zstandard},
}

var encryptionParam = param{
	Name:  spec.EncryptionHeader,
	Doc:   "do not encrypt the backup to backup.recipients, because the client does that",
	OneOf: []string{spec.EncryptedByClient},
}

// Encrypter makes backups for the cluster's backup.recipients.
type Encrypter interface {
	// EncryptedBackup is Archivist.Backup, encrypted to the recipients if there are any.
	EncryptedBackup(ctx context.Context, to io.Writer, compress bool) error
}

var backupRoutes = []route{
	{
		method:   http.MethodPost,
		pattern:  "/cluster/backup",
		audit:    "cluster.backup",
		bulk:     true,
		access:   admin,
		summary:  "Stream a backup of entity state; on failure, the connection is aborted",
		headers:  []param{compressionParam, encryptionParam},
		status:   200,
		reply:    []byte{},
		problems: []problem.Kind{problem.Conflict, problem.Unavailable},
		ownTime:  true,
		handle:   (*Server).backup,
	},
	{
		method:  http.MethodPost,
		pattern: "/cluster/restore",
		audit:   "cluster.restore",
		bulk:    true,
		access:  admin,
		summary: "Restore a backup into empty types, or resume an interrupted restore",
		query: []param{
			{Name: "types", Doc: "only these types, separated by commas"},
			{
				Name: "hold", Doc: "1 holds workers, effects, alarms, feeds and scheduled backups",
				OneOf: []string{"0", "1"},
			},
		},
		body:     []media{{spec.BackupType, nil, "the backup, of any size"}},
		status:   204,
		problems: []problem.Kind{problem.Conflict, problem.Unavailable, problem.UnknownOutcome},
		ownTime:  true,
		handle:   (*Server).restore,
	},
}

func (s *Server) backup(c *call) error {
	c.w.Header().Set("Content-Type", spec.BackupType)
	c.w.Header().Set(spec.RecipientsHeader, spec.RecipientsSupported)
	if s.HasRecipients {
		c.w.Header().Set(spec.RecipientsHeader, spec.RecipientsRequired)
	}
	c.w.Header()["Cache-Control"] = noStore
	write := s.node.EncryptedBackup
	if c.r.Header.Get(spec.EncryptionHeader) == spec.EncryptedByClient {
		write = s.node.Backup
	}
	return write(c.r.Context(), s.backupBulk(c), c.r.Header.Get(spec.CompressionHeader) == spec.Zstandard)
}

func (s *Server) restore(c *call) error {
	b := s.backupBulk(c)
	var only []sharding.TypeName
	if c.query.Has("types") { // an empty value names the type "", which no backup has
		for name := range strings.SplitSeq(c.query.Get("types"), ",") {
			only = append(only, sharding.TypeName(name))
		}
	}
	restore := s.node.Restore
	if c.query.Get("hold") == "1" {
		restore = s.node.RestoreHeld
	}
	err := restore(c.r.Context(), b, only...)
	if err != nil && s.retiring.Load() {
		err = errRetiring
	}
	_ = b.conn.SetWriteDeadline(time.Now().Add(readTimeout))
	if p, ok := errors.AsType[*problem.Error](err); ok {
		b.refuse(p)
		return nil
	}
	return c.done(http.StatusNoContent, err)
}

// refuse answers while the client still sends, and then reads on until the client has stopped. To close the connection
// at once would reset it, and the client would lose the answer.
func (b bulk) refuse(p *problem.Error) {
	_ = b.conn.EnableFullDuplex()
	b.call.w.Header().Set("Connection", "close")
	writeProblem(b.call.w, problemOf(p))
	_ = b.conn.Flush()
	_ = b.conn.SetReadDeadline(time.Now().Add(headerTimeout))
	_, _ = io.Copy(io.Discard, b.call.r.Body) // any end will do
}

var errRetiring = &problem.Error{
	Kind: problem.Unavailable, Detail: "this node is shutting down", Hint: "ask another node",
}

// bulk is a body of any size. Each piece of it has a deadline, and the whole has none. If a deadline can't be set, the
// connection is broken and the piece fails, or there is no connection.
type bulk struct {
	server  *Server
	call    *call
	conn    *http.ResponseController
	timeout time.Duration // of each piece
}

func (s *Server) bulkOf(c *call) bulk {
	b := bulk{s, c, http.NewResponseController(c.w), readTimeout}
	_ = b.conn.SetWriteDeadline(time.Time{})
	return b
}

// backupStall is how long the client of a backup or restore may stall. It outlasts the command's retries of S3.
const backupStall = 3 * time.Minute

func (s *Server) backupBulk(c *call) bulk {
	b := s.bulkOf(c)
	b.timeout = backupStall
	return b
}

// ObserveBackup implements backup.Observer, for the audit record.
func (b bulk) ObserveBackup(id sharding.Incarnation) {
	if b.call.audit != nil {
		b.call.audit.Detail = "backup " + id.String()
	}
}

func (b bulk) Read(p []byte) (int, error) {
	if b.server.retiring.Load() {
		return 0, errRetiring
	}
	_ = b.conn.SetReadDeadline(time.Now().Add(b.timeout))
	n, err := b.call.r.Body.Read(p)
	_ = b.conn.SetReadDeadline(time.Time{}) // behind the body, a deadline would end the request's context
	return n, err
}

func (b bulk) Write(p []byte) (int, error) {
	if b.server.retiring.Load() {
		return 0, errRetiring
	}
	_ = b.conn.SetWriteDeadline(time.Now().Add(b.timeout))
	n, err := b.call.w.Write(p)
	if err == nil {
		err = b.conn.Flush()
	}
	if err != nil {
		return n, &problem.Error{Kind: problem.Unavailable, Detail: "the client stopped reading: " + err.Error()}
	}
	return n, nil
}
