package protocol

import (
	"errors"
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/sharding"
)

// Bounds of what a decoder takes; a peer or a log that asks for more is refused before anything is allocated for it.
const (
	// MaxFrame is the longest frame in bytes, header included: a full map of 100 000 shards with room to spare.
	MaxFrame = 32 << 20
	// MaxEntry is the longest log entry in bytes.
	MaxEntry = 8 << 20

	maxArray = sharding.MaxAllShards // elements: a node's load names the shards of all types
	maxMap   = 4096                  // pairs: tags of a node
	maxDepth = 12
)

// ErrUnknownKind says that a frame or entry is of a kind that this build does not know. A peer of the
// next version may send such frames: the receiver counts and drops them (docs/internals/protocol.md).
var ErrUnknownKind = errors.New("unknown kind")

var (
	encMode = must(cbor.EncOptions{
		Sort:          cbor.SortCoreDeterministic,
		ShortestFloat: cbor.ShortestFloat16,
		NaNConvert:    cbor.NaNConvert7e00,
		InfConvert:    cbor.InfConvertFloat16,
		IndefLength:   cbor.IndefLengthForbidden,
		NilContainers: cbor.NilContainerAsEmpty, // so that nil and empty give the same bytes
		TagsMd:        cbor.TagsForbidden,
	}.EncMode())
	decMode = must(cbor.DecOptions{
		DupMapKey:        cbor.DupMapKeyEnforcedAPF,
		IndefLength:      cbor.IndefLengthForbidden,
		TagsMd:           cbor.TagsForbidden,
		MaxNestedLevels:  maxDepth,
		MaxArrayElements: maxArray,
		MaxMapPairs:      maxMap,
		IntDec:           cbor.IntDecConvertNone,
	}.DecMode())
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err) // options are constants: the first test shows it
	}
	return v
}

// newControl makes an empty control message of a kind, or nil.
func newControl(k FrameKind) Message {
	switch k {
	case FrameRegister:
		return new(Register)
	case FrameRenew:
		return new(Renew)
	case FrameStopping:
		return new(Stopping)
	case FrameGetShardHome:
		return new(GetShardHome)
	case FrameHandOffComplete:
		return new(HandOffComplete)
	case FrameHandOffRefused:
		return new(HandOffRefused)
	case FrameShardsStopped:
		return new(ShardsStopped)
	case FrameShardStarted:
		return new(ShardStarted)
	case FrameChangeSets:
		return new(ChangeSets)
	case FrameStrays:
		return new(Strays)
	case FrameAdvanceSplits:
		return new(AdvanceSplits)
	case FrameHealthReport:
		return new(HealthReport)
	case FrameLeaseRevoked:
		return new(LeaseRevoked)
	case FrameRevokeLease:
		return new(RevokeLease)
	case FrameRegisterAck:
		return new(RegisterAck)
	case FrameLeaseAck:
		return new(LeaseAck)
	case FrameShardMapUpdate:
		return new(ShardMapUpdate)
	case FrameShardHome:
		return new(ShardHome)
	case FrameStartShard:
		return new(StartShard)
	case FrameHandOff:
		return new(HandOff)
	case FrameAskIdle:
		return new(AskIdle)
	case FrameShardsIdle:
		return new(ShardsIdle)
	case FrameKillShard:
		return new(KillShard)
	case FrameLeading:
		return new(Leading)
	}
	return nil
}

// AppendFrame appends the frame of a message that every peer reads to dst: see AppendFrameUnder.
func AppendFrame(dst []byte, m Message) ([]byte, error) {
	return AppendFrameUnder(OldestPeer, dst, m)
}

// AppendFrameUnder appends the frame of a message to dst and returns the extended slice. active is the cluster's
// version as the sender knows it, and counts as at least OldestPeer: what a later one has brought is refused, since a
// receiver may not know it. It also fails, leaving dst's content alone, where the message has no form: a text that is
// not UTF-8, or a frame above MaxFrame.
func AppendFrameUnder(active uint8, dst []byte, m Message) ([]byte, error) {
	k := m.FrameKind()
	since, err := frameKinds[k].under(max(active, OldestPeer))
	if err != nil {
		return dst, fmt.Errorf("encode %s: %w", k, err)
	}
	if k >= FrameDeliver {
		out, err := appendData(append(dst, since, byte(k)), m)
		if err != nil {
			return dst, err
		}
		return out, nil
	}
	body, err := encMode.Marshal(m)
	if err != nil {
		return dst, fmt.Errorf("encode %s: %w", k, err)
	}
	if len(body)+2 > MaxFrame {
		return dst, fmt.Errorf("encode %s: frame of %d bytes is above the limit of %d", k, len(body)+2, MaxFrame)
	}
	return append(append(dst, since, byte(k)), body...), nil
}

// DecodeFrame reads one frame. Errors wrap ErrVersion or ErrUnknownKind where that is the reason.
// The message may share memory with b (data payloads), so b must not be changed while it is in use.
func DecodeFrame(b []byte) (Message, error) {
	k, err := KindOf(b)
	if err != nil {
		return nil, err
	}
	if k >= FrameDeliver {
		return decodeData(k, b[2:])
	}
	m := newControl(k)
	if m == nil {
		return nil, fmt.Errorf("frame: %w %d", ErrUnknownKind, uint8(k))
	}
	if err := decMode.Unmarshal(b[2:], m); err != nil {
		return nil, fmt.Errorf("decode %s: %w", k, err)
	}
	return m, nil
}

// KindOf reads the header of a frame; the kind may be one that this build does not know.
func KindOf(b []byte) (FrameKind, error) {
	if len(b) < 2 {
		return 0, fmt.Errorf("frame of %d bytes is shorter than its header", len(b))
	}
	if len(b) > MaxFrame {
		return 0, fmt.Errorf("frame of %d bytes is above the limit of %d", len(b), MaxFrame)
	}
	v, k := b[0], FrameKind(b[1])
	if err := Readable(v); err != nil {
		return 0, fmt.Errorf("frame %s: %w", k, err)
	}
	return k, nil
}

// EncodeEntry gives the bytes of a log entry. Its V is the version that it is written under, the cluster's active
// one: an entry of a kind that a later one has brought is refused, and fields that a later one has brought are left
// out. It fails too where not exactly the body that Kind names is set.
func EncodeEntry(e *Entry) ([]byte, error) {
	written := *e
	written.V = max(e.V, OldestVersion)
	if err := written.check(); err != nil {
		return nil, fmt.Errorf("encode entry: %w", err)
	}
	readable, _ := Trim(entryFields, written.V, &written)
	b, err := encMode.Marshal(readable)
	if err != nil {
		return nil, fmt.Errorf("encode entry %s: %w", e.Kind, err)
	}
	if len(b) > MaxEntry {
		return nil, fmt.Errorf("encode entry %s: %d bytes are above the limit of %d", e.Kind, len(b), MaxEntry)
	}
	return b, nil
}

// DecodeEntry reads a log entry. Errors wrap ErrVersion or ErrUnknownKind where that is the reason.
func DecodeEntry(b []byte) (*Entry, error) {
	if len(b) > MaxEntry {
		return nil, fmt.Errorf("entry of %d bytes is above the limit of %d", len(b), MaxEntry)
	}
	e := new(Entry)
	if err := decMode.Unmarshal(b, e); err != nil {
		return nil, fmt.Errorf("decode entry: %w", err)
	}
	if err := Readable(e.V); err != nil {
		return nil, fmt.Errorf("entry: %w", err)
	}
	if err := e.check(); err != nil {
		return nil, fmt.Errorf("decode entry: %w", err)
	}
	return e, nil
}

// check holds an entry against its kind: exactly one body, the right one, under a version that knows it.
func (e *Entry) check() error {
	set, right := 0, false
	for _, b := range [...]struct {
		kind Kind
		set  bool
	}{
		{KindCreateCluster, e.CreateCluster != nil},
		{KindUpdateWorkers, e.UpdateWorkers != nil},
		{KindEditNames, e.EditNames != nil},
		{KindSetWorkerSetting, e.SetWorkerSetting != nil},
		{KindStoreFigures, e.StoreFigures != nil},
		{KindConfigure, e.Configure != nil},
		{KindPutServer, e.PutServer != nil},
		{KindRemoveServer, e.RemoveServer != nil},
		{KindRegister, e.Register != nil},
		{KindDeregister, e.Deregister != nil},
		{KindGrantLeases, e.GrantLeases != nil},
		{KindSetDrain, e.SetDrain != nil},
		{KindSetTypeDrain, e.SetTypeDrain != nil},
		{KindSetService, e.SetService != nil},
		{KindForgetNode, e.ForgetNode != nil},
		{KindDropType, e.DropType != nil},
		{KindFinishDrop, e.FinishDrop != nil},
		{KindBeginPass, e.BeginPass != nil},
		{KindPlanMoves, e.PlanMoves != nil},
		{KindAssignHomes, e.AssignHomes != nil},
		{KindCompleteHandOff, e.CompleteHandOff != nil},
		{KindFenceShards, e.FenceShards != nil},
		{KindReleaseShards, e.ReleaseShards != nil},
		{KindPinShard, e.PinShard != nil},
		{KindSetPaused, e.SetPaused != nil},
		{KindSetStrategy, e.SetStrategy != nil},
		{KindStrategyOutcome, e.StrategyOutcome != nil},
		{KindReleaseHandovers, e.ReleaseHandovers != nil},
		{KindSetShadow, e.SetShadow != nil},
		{KindRestore, e.Restore != nil},
		{KindPromote, e.Promote != nil},
		{KindRollback, e.Rollback != nil},
		{KindActivateVersion, e.ActivateVersion != nil},
		{KindSettleTTL, e.SettleTTL != nil},
		{KindGiveUpStore, e.GiveUpStore != nil},
		{KindChangeSets, e.ChangeSets != nil},
		{KindAbortMove, e.AbortMove != nil},
		{KindPlanStandbys, e.PlanStandbys != nil},
		{KindEvictStore, e.EvictStore != nil},
		{KindSetMinReplicas, e.SetMinReplicas != nil},
		{KindSetHealth, e.SetHealth != nil},
		{KindReshard, e.Reshard != nil},
		{KindAdvanceSplits, e.AdvanceSplits != nil},
		{KindSetLeaseVoters, e.SetLeaseVoters != nil},
		{KindSetRule, e.SetRule != nil},
		{KindRecordBackup, e.RecordBackup != nil},
		{KindAudit, e.Audit != nil},
		{KindSetProjection, e.SetProjection != nil},
		{KindReleaseHold, e.ReleaseHold != nil},
	} {
		if b.set {
			set++
			right = right || b.kind == e.Kind
		}
	}
	if entryKinds[e.Kind].name == "" {
		return fmt.Errorf("%w %d", ErrUnknownKind, uint8(e.Kind))
	}
	if set != 1 || !right {
		return fmt.Errorf("entry %s has %d bodies, want the one of its kind alone", e.Kind, set)
	}
	return e.Kind.Allowed(e.V)
}
