package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/backup/schedule"
)

const callBackups = "backups/1" // spec.BackupsRequest → spec.BackupsView, in JSON; to the leader

const (
	maxListedBackups = 1000
	// listBackupsTimeout ends before the request does, so that the answer still has the last failure.
	listBackupsTimeout = 25 * time.Second
)

// backupsAPI reports on scheduled backups.
type backupsAPI struct {
	schedule         *schedule.Schedule // nil if this node has none
	started          time.Time
	recipients       []string // of this node's file
	allowUnencrypted bool
	files            *fileComparer
	raft             *control.Server
	session          Session
	calls            *rpc.Client
}

func newBackupsAPI(c Config, files *fileComparer) *backupsAPI {
	a := &backupsAPI{schedule: c.Schedule, started: time.Now(), raft: c.Raft, session: c.Session, calls: c.Calls}
	a.recipients, a.allowUnencrypted, a.files = c.File.BackupRecipients, c.File.BackupAllowUnencrypted, files
	c.Mux.Handle(callBackups, rpc.Decoded(a.serve))
	return a
}

func (a *backupsAPI) register(s *httpapi.Server) { httpapi.Handle(s, spec.Backups, a.get) }

// get asks the leader, unless this node has a schedule. Then it can also tell if the leader lacks one.
func (a *backupsAPI) get(ctx context.Context, r spec.BackupsRequest) (v spec.BackupsView, err error) {
	if a.schedule != nil {
		return a.view(ctx, r), nil
	}
	body, err := cbor.Marshal(r)
	if err == nil {
		policy := rpc.Read
		policy.Slow = r.List
		body, err = a.calls.CallLeader(ctx, callBackups, body, policy)
	}
	if err == nil {
		err = json.Unmarshal(body, &v)
	}
	// If the leader has a schedule, this node's recipients would falsely show that as encrypted.
	if len(v.Recipients) == 0 && v.To == "" && len(v.TypeSchedules) == 0 {
		v.Recipients = a.recipients
	}
	return v, err
}

func (a *backupsAPI) serve(ctx context.Context, _ transport.Peer, r spec.BackupsRequest) ([]byte, error) {
	if !a.raft.Leads() {
		return nil, rpc.ErrNotLeader
	}
	return json.Marshal(a.view(ctx, r))
}

func (a *backupsAPI) view(ctx context.Context, r spec.BackupsRequest) spec.BackupsView {
	v := a.schedules()
	if r.List && v.To != "" { // this node may have no access to the locations of types
		a.list(ctx, &v)
	}
	if a.raft != nil && len(a.recipients) == 0 && !a.allowUnencrypted && !v.RecipientsDiffer {
		a.raft.ViewState(func(state *metadata.State) {
			if schedule.WasEncrypted(state.LastBackup()) {
				warnOfRecipients(&v, "the last scheduled backup is encrypted, but backup.recipients is empty: set "+
					"it, or backup.allow_unencrypted")
			}
		})
	}
	for _, d := range a.files.Differences(ctx) {
		if d.Name == "backup.recipients" {
			warnOfRecipients(&v, d.Warning())
		} else if strings.HasPrefix(d.Name, "backup.") || isTypeBackupKey(d.Name) {
			v.Warnings = append(v.Warnings, d.Warning())
		}
	}
	return v
}

func isTypeBackupKey(name string) bool {
	matches, _ := path.Match("type.*.backup.*", name)
	return matches
}

func warnOfRecipients(v *spec.BackupsView, warning string) {
	v.Failing, v.RecipientsDiffer, v.Warnings = true, true, append(v.Warnings, warning)
}

// BackupStatus is the status of drover cluster backups, for metrics.
type BackupStatus struct {
	Every   time.Duration         // of the first schedule; 0 if this node has none
	Success protocol.BackupRecord // of the first schedule
	// These cover all schedules. Warnings does not count those about the Failed attempts.
	Failed, Warnings, Omitted int
}

// BackupStatus does not read the locations.
func (b *Backend) BackupStatus(ctx context.Context) (status BackupStatus) {
	a := b.backups
	if a.schedule == nil {
		return status
	}
	a.raft.ViewState(func(state *metadata.State) {
		for _, s := range a.schedule.Group() {
			latest := s.Present(s.Latest(state))
			if s == a.schedule {
				status.Every, status.Success = s.Every, latest.Success
			}
			if latest.Failing {
				status.Failed++
			}
			status.Omitted += int(latest.Success.Omitted)
		}
	})
	status.Warnings = len(a.view(ctx, spec.BackupsRequest{}).Warnings) - status.Failed
	return status
}

func (a *backupsAPI) schedules() spec.BackupsView {
	v := spec.BackupsView{Warnings: []string{}, Recipients: a.recipients}
	if a.schedule == nil {
		return v
	}
	for _, s := range a.schedule.Group() {
		one := a.viewOf(s)
		if len(s.Types) == 0 { // it is the first
			v = one
			continue
		}
		v.TypeSchedules = append(v.TypeSchedules, spec.TypeScheduleView{
			Types: strings.Split(s.Name(), ","), To: one.To, Every: one.Every, Keep: one.Keep,
			LastSuccess: one.LastSuccess, LastFailure: one.LastFailure,
		})
		v.Failing, v.RecipientsDiffer = v.Failing || one.Failing, v.RecipientsDiffer || one.RecipientsDiffer
		for _, w := range one.Warnings {
			v.Warnings = append(v.Warnings, s.Name()+": "+w)
		}
	}
	return v
}

func (a *backupsAPI) viewOf(s *schedule.Schedule) spec.BackupsView {
	v := spec.BackupsView{Warnings: []string{}, Recipients: a.recipients}
	var latest metadata.Backups
	var held bool
	a.raft.ViewState(func(state *metadata.State) {
		latest, held = s.Latest(state), state.Held()
	})
	lastLocation := latest.Success.Location
	latest = s.Present(latest)
	v.To, v.Every, v.Keep = s.To.Path(""), s.Every.String(), s.Keep.String()
	v.LastSuccess, v.LastFailure = recordView(latest.Success), recordView(latest.Failure)
	since := s.Now().Add(-time.Since(a.started))
	if v.LastSuccess != nil {
		since = time.UnixMilli(latest.Success.Ended)
	}
	switch {
	case held:
		v.Warnings = append(v.Warnings, spec.HeldWarning)
	case latest.Failing:
		v.Warnings = append(v.Warnings, "scheduled backups are failing: "+latest.Failure.Error)
	case lastLocation != "" && v.LastSuccess == nil:
		v.Warnings = append(v.Warnings, fmt.Sprintf("the last scheduled backup went to %s, and not to %s: check that "+
			"the leader's node.toml has the same backup.to", lastLocation, v.To))
	case latest.Outdated:
		v.Warnings = append(v.Warnings, "the last scheduled backup began before the latest restore, and lacks its "+
			"data: keep the restored backup until the next one is complete")
	case s.IsOverdue(since):
		v.Warnings = append(v.Warnings, fmt.Sprintf("no scheduled backup has been completed for %s: check that the "+
			"leader's node.toml has [backup], and that a backup takes less than backup.every",
			s.Now().Sub(since).Round(time.Minute)))
	}
	v.Failing = len(v.Warnings) > 0 || latest.Success.Omitted > 0
	if s.HasOtherRecipients(latest.Success) && !a.allowUnencrypted {
		warnOfRecipients(&v, fmt.Sprintf("the last scheduled backup has other recipients (%s) than node %s (%s): "+
			"give all coordinators the same backup.recipients", latest.Success.Recipients, a.calls.Self.Node,
			cmp.Or(s.Fingerprints, "none")))
	}
	if w := schedule.Warning(latest); w != "" {
		v.Warnings = append(v.Warnings, "scheduled backups: "+w)
	}
	return v
}

func (a *backupsAPI) list(ctx context.Context, v *spec.BackupsView) {
	ctx, cancel := context.WithTimeoutCause(ctx, listBackupsTimeout, errors.New("no answer in time"))
	defer cancel()
	span := min(a.schedule.Every, 24*time.Hour) * (maxListedBackups + maxListedBackups/2) // some may have failed
	backups, err := a.schedule.To.Impatient().ListNewest(ctx, maxListedBackups, a.schedule.Now().Add(-span))
	if err != nil && (v.LastSuccess != nil || !errors.Is(err, fs.ErrNotExist)) {
		v.Failing, v.Warnings = true, append(v.Warnings, "the backups cannot be listed: "+err.Error())
		return
	}
	if v.LastSuccess != nil && len(a.recipients) > 0 && !v.RecipientsDiffer { // the log may not record it
		encrypted, err := a.schedule.To.Impatient().IsEncrypted(ctx, path.Base(v.LastSuccess.Path))
		if err == nil && !encrypted {
			warnOfRecipients(v, "the last scheduled backup is not encrypted: give all coordinators the same "+
				"backup.recipients")
		}
	}
	for _, e := range backups {
		v.Backups = append(v.Backups, spec.BackupView{
			Path: a.schedule.To.Path(e.Name), Began: e.Began.Format(time.RFC3339Nano), Bytes: uint64(e.Bytes),
			Cluster: e.Cluster, Manual: e.Manual, Empty: e.Empty, Incomplete: e.Incomplete,
		})
	}
}

func recordView(r protocol.BackupRecord) *spec.BackupView {
	if r.Name == "" {
		return nil
	}
	path := strings.TrimSuffix(r.Location, "/") + "/" + r.Name
	began := time.UnixMilli(r.Began).UTC().Format(time.RFC3339Nano)
	return &spec.BackupView{
		Path: path, Began: began, Bytes: r.Bytes, Error: r.Error, Incomplete: r.Omitted > 0, Versioned: r.Versioned,
	}
}
