package coordinator

import (
	"reflect"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
)

// RecordAudit puts summaries of audit records into the log.
type RecordAudit struct{ Body protocol.Audit }

func (RecordAudit) request() {}

// maxAuditText bounds the texts of one summary, in bytes.
const maxAuditText = 1024

func auditEntry(q RecordAudit) (*protocol.Entry, Result) {
	tooLong := func(r protocol.AuditedRequest) bool {
		return len(r.Action)+len(r.Outcome)+len(r.Role)+len(r.Token)+len(r.From)+len(r.Type) > maxAuditText
	}
	if len(q.Body.Requests) > protocol.MaxAuditedRequests || slices.ContainsFunc(q.Body.Requests, tooLong) {
		return nil, refuse(CodeRefused, "the audit records are too large")
	}
	return &protocol.Entry{Kind: protocol.KindAudit, Audit: &q.Body}, Result{}
}

// RecordBackup puts the outcome of a scheduled backup into the log, or numbers a backup that begins.
type RecordBackup struct{ Body protocol.BackupRecord }

func (RecordBackup) request() {}

// maxBackupText bounds each text of a record, in bytes.
const maxBackupText = 1024

func backupEntry(q RecordBackup) (*protocol.Entry, Result) {
	for _, text := range []*string{&q.Body.Error, &q.Body.Warning} {
		*text = strings.ToValidUTF8((*text)[:min(len(*text), maxBackupText)], "?")
	}
	return &protocol.Entry{Kind: protocol.KindRecordBackup, RecordBackup: &q.Body}, Result{}
}

// ReleaseHold ends the hold, if there is one.
type ReleaseHold struct{}

func (ReleaseHold) request() {}

func releaseHoldEntry(s *metadata.State) (*protocol.Entry, Result) {
	if !s.Held() {
		return nil, Result{}
	}
	return &protocol.Entry{Kind: protocol.KindReleaseHold, ReleaseHold: &protocol.ReleaseHold{}}, Result{}
}

// SetProjection changes an index or a feed.
type SetProjection struct{ Body protocol.SetProjection }

func (SetProjection) request() {}

func projectionEntry(s *metadata.State, q SetProjection) (*protocol.Entry, Result) {
	if t, r := s.CheckProjection(&q.Body); t == nil {
		return nil, r
	}
	return &protocol.Entry{Kind: protocol.KindSetProjection, SetProjection: &q.Body}, Result{}
}

// AdvanceRestore brings a restore to a stage. A stage that it has reached already changes nothing.
type AdvanceRestore struct{ Body protocol.Restore }

func (AdvanceRestore) request() {}

// SetRule changes a placement rule of a type.
type SetRule struct{ Body protocol.SetRule }

func (SetRule) request() {}

// SetWorkerSetting changes one setting of a worker type.
type SetWorkerSetting struct{ Body protocol.SetWorkerSetting }

func (SetWorkerSetting) request() {}

func workerSettingEntry(s *metadata.State, q SetWorkerSetting) (*protocol.Entry, Result) {
	t, next, r := s.CheckWorkerSetting(&q.Body)
	if t == nil || reflect.DeepEqual(next, *t.WorkerSettings()) {
		return nil, r
	}
	return &protocol.Entry{Kind: protocol.KindSetWorkerSetting, SetWorkerSetting: &q.Body}, Result{}
}

// SetService replaces the record of a service type. It answers conflict if another change came first.
type SetService struct{ Body protocol.SetService }

func (SetService) request() {}

func serviceEntry(s *metadata.State, q SetService) (*protocol.Entry, Result) {
	if r := s.CheckService(&q.Body); r.Code != "" {
		return nil, r
	}
	return &protocol.Entry{Kind: protocol.KindSetService, SetService: &q.Body}, Result{}
}

func minReplicasEntry(s *metadata.State, q SetMinReplicas) (*protocol.Entry, Result) {
	body := &protocol.SetMinReplicas{Type: q.Type, Min: q.Min}
	current, _ := s.MinReplicas(q.Type)
	if t, r := s.CheckMinReplicas(body); t == nil || current == int(q.Min) {
		return nil, r
	}
	return &protocol.Entry{Kind: protocol.KindSetMinReplicas, SetMinReplicas: body}, Result{}
}

func swapEntry(s *metadata.State, q SwapStrategy) (*protocol.Entry, Result) {
	t, r := s.FindType(q.Type)
	if t == nil {
		return nil, r
	}
	seq := or(q.Expect, t.StrategySeq())
	if seq == t.StrategySeq() && seq != 0 && metadata.SameSpec(q.Spec, t.StrategySpec()) {
		return nil, Result{} // in force already
	}
	if q.Cause == "" {
		q.Cause = protocol.CauseSwap
	}
	return &protocol.Entry{
		Kind:        protocol.KindSetStrategy,
		SetStrategy: &protocol.SetStrategy{Type: q.Type, Spec: q.Spec, Expect: seq, Cause: q.Cause},
	}, Result{}
}

func or(v *uint64, present uint64) uint64 {
	if v != nil {
		return *v
	}
	return present
}

func shadowEntry(s *metadata.State, q SetShadow) (*protocol.Entry, Result) {
	t, r := s.FindType(q.Type)
	if t == nil {
		return nil, r
	}
	h := t.Shadow()
	seq := or(q.Shadow, h.Seq)
	same := h.Spec.Digest == q.Spec.Digest && (!h.On() || metadata.SameSpec(q.Spec, h.Spec))
	if seq == h.Seq && same { // it is so already; what it was compared in goes on
		return nil, Result{}
	}
	return &protocol.Entry{
		Kind: protocol.KindSetShadow,
		SetShadow: &protocol.SetShadow{Type: q.Type, Spec: q.Spec, Expect: or(q.Expect, t.StrategySeq()), Shadow: seq,
			Cause: protocol.CauseOperator},
	}, Result{}
}
