package protocol

import (
	"bytes"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

var update = flag.Bool("update", false, "write testdata/golden.txt anew: lines may be added, and none changes")

var (
	incA = sharding.Incarnation{0xaa, 1, 2, 3, 4, 5, 0x46, 7, 0x88, 9, 10, 11, 12, 13, 14, 15}
	memA = sharding.Member{Node: "a", Incarnation: incA}
	memB = sharding.Member{Node: "b", Incarnation: sharding.Incarnation{0xbb}}
	spec = StrategySpec{
		Digest:      [32]byte{1, 2},
		Source:      "builtin:hash",
		Config:      []byte{0xa0},
		Fuel:        5,
		Budget:      100,
		Memory:      16 << 20,
		MaxFailures: 3,
		MovesPass:   100,
	}
	info = NodeInfo{Address: "127.0.0.1:7947", Roles: []string{"compute"}, Zone: "z", Version: "1", Capacity: 100,
		Tags: map[string]string{"b": "2", "a": "1", "aa": "3"}, HTTP: "127.0.0.1:8080", MinWire: 1, MaxWire: 1}
	region = RegionInfo{
		Type:      "counter",
		NumShards: 100,
		Hosts:     true,
		Role:      "compute",
		Place:     "eager",
		Expect:    3,
		Strategy:  spec,
	}
	record   = ShardRecord{Shard: 7, State: Moving, Owner: memA, Epoch: 3, Granted: 9, Target: memB, Source: memB}
	decision = Decision{
		Digest:  [32]byte{1},
		Seq:     2,
		Pass:    3,
		Record:  [32]byte{4},
		Cause:   CauseRebalance,
		Reason:  "r",
		Verdict: "ok",
	}
	senders = []SenderSeq{{Sender: memA, Seq: 4}}
	epochs  = []ShardEpoch{{Shard: 7, Epoch: 3}}
	rev     = sharding.Revision{Term: 2, Index: 300}
)

func u64(v uint64) *uint64 { return &v }

// controls holds one full message of every control kind.
func controls() []Message {
	return []Message{
		&Register{
			Info:       info,
			Regions:    []RegionInfo{region},
			Owned:      []TypeShards{{Type: "counter", Shards: epochs}},
			Applied:    rev,
			Supersedes: []sharding.Incarnation{incA},
		},
		&Renew{
			Seq:     1,
			SentAt:  2,
			Applied: rev,
			Load: &NodeLoad{
				CPU:      u64(1),
				DiskFree: u64(0),
				Shards:   []ShardLoad{{Type: "counter", Shard: 1, Entities: 2, Rate: 3}},
			},
		},
		&Stopping{Types: []sharding.TypeName{"counter"}, Drain: true},
		&GetShardHome{Type: "counter", Shards: []sharding.ShardID{1, 2, 300}},
		&HandOffComplete{Type: "counter", Shard: 7, Epoch: 3, Senders: senders},
		&HandOffRefused{Type: "counter", Shard: 7, Asked: 3, Owner: memA, Epoch: 4},
		&ShardsStopped{Type: "counter", Shards: epochs},
		&ShardStarted{Type: "counter", Shards: epochs},
		setChanges,
		&Strays{Type: "counter", Copies: []Stray{{Shard: 7, Epoch: 3, Under: 2, At: 90}}},
		&RevokeLease{Term: 3, Member: sharding.Member{Node: "a", Incarnation: incA}, Fence: 90},
		&LeaseRevoked{Member: sharding.Member{Node: "a", Incarnation: incA}, Fence: 90, Version: 12},
		&AskIdle{Term: 3, Type: "counter", Shards: epochs, Returns: epochs},
		&ShardsIdle{Type: "counter", Idle: epochs, InUse: []ShardInUse{{Shard: 8, Epoch: 2, Left: 60_000}}},
		&HealthReport{
			Links: []LinkReport{{Peer: sharding.Member{Node: "a", Incarnation: incA}, Silent: true,
				Lossy: true, Late: 9}},
			SyncMicros: 800, DiskFault: "full",
			Dependencies: []DependencyReport{{Type: "cart", Fault: FaultService, Error: "refused", IdleMillis: 7}},
		},
		splitSteps,
		&RegisterAck{
			Term:      1,
			ClusterID: incA,
			Revision:  rev,
			LeaseTTL:  5000,
			Refused:   []Refusal{{Type: "counter", Code: "num_shards", Detail: "d"}},
		},
		&LeaseAck{Term: 1, Seq: 2, SentAt: 3, Revision: rev, TTL: 5000},
		&ShardMapUpdate{
			Term:  1,
			From:  rev,
			To:    rev,
			Full:  true,
			Types: []TypeDelta{{Type: "counter", NumShards: 100, Shards: []ShardRecord{record}}},
			Members: []MemberRecord{{
				Member:   memA,
				Info:     info,
				Draining: true,
				Hosts:    []sharding.TypeName{"counter"},
				Proxies:  []sharding.TypeName{"kv"},
			}},
			Gone: []sharding.Member{memB},
		},
		&ShardHome{Term: 1, Type: "counter", Shard: record},
		&StartShard{Term: 1, Type: "counter", Shard: record, Senders: senders, Handed: true},
		&HandOff{Term: 1, Type: "counter", Shard: 7, Epoch: 3},
		&KillShard{Term: 1, Type: "counter", Shard: 7, Epoch: 3},
		&Leading{Term: 1},
	}
}

// entries holds one full entry of every kind.
func entries() []*Entry {
	e := func(k Kind, f func(*Entry)) *Entry {
		x := &Entry{V: entryKinds[k].since, Kind: k, Term: 4, Now: 1_700_000_000_000,
			Command: Command{Client: incA, Seq: 9}}
		f(x)
		return x
	}
	return []*Entry{
		e(KindCreateCluster, func(e *Entry) {
			e.CreateCluster = &CreateCluster{ClusterID: incA, Label: "l", Settings: Settings{LeaseTTL: 5000},
				BaseEpoch: 7}
		}),
		e(KindConfigure, func(e *Entry) { e.Configure = &Configure{Settings: Settings{LeaseTTL: 5000}} }),
		e(KindPutServer, func(e *Entry) { e.PutServer = &PutServer{Server: incA, Member: memA, Address: "x:1"} }),
		e(KindRemoveServer, func(e *Entry) { e.RemoveServer = &RemoveServer{Server: incA} }),
		e(KindRegister, func(e *Entry) {
			e.Register = &RegisterNode{Member: memA, Info: info, Regions: []RegionInfo{region}}
		}),
		e(KindDeregister, func(e *Entry) {
			e.Deregister = &Deregister{Member: memA, Types: []sharding.TypeName{"counter"}, Cause: CauseLapsed}
		}),
		e(KindGrantLeases, func(e *Entry) {
			e.GrantLeases = &GrantLeases{
				Members: []sharding.Member{memA, memB},
				TTL:     5000,
			}
		}),
		e(KindSetDrain, func(e *Entry) { e.SetDrain = &SetDrain{Member: memA, On: true} }),
		e(KindBeginPass, func(e *Entry) {
			e.BeginPass = &BeginPass{Type: "counter", Seed: 1 << 63,
				Cause: CauseInterval}
		}),
		e(KindPlanMoves, func(e *Entry) {
			e.PlanMoves = &PlanMoves{
				Type:     "counter",
				Decision: decision,
				Moves:    []Move{{Shard: 7, From: memA, Epoch: 3, Target: memB, Reason: "r"}},
			}
		}),
		e(KindAssignHomes, func(e *Entry) {
			e.AssignHomes = &AssignHomes{
				Type:     "counter",
				Decision: decision,
				Homes:    []Home{{Shard: 7, Epoch: 3, Owner: memB, Reason: "r"}},
			}
		}),
		e(KindCompleteHandOff, func(e *Entry) {
			e.CompleteHandOff = &CompleteHandOff{Type: "counter", Shard: 7, Epoch: 3, From: memA, Senders: senders}
		}),
		e(KindFenceShards, func(e *Entry) {
			e.FenceShards = &FenceShards{Type: "counter", Shards: epochs, Cause: CauseTimeout}
		}),
		e(KindReleaseShards, func(e *Entry) {
			e.ReleaseShards = &ReleaseShards{Type: "counter", Shards: epochs, Cause: CauseLapsed}
		}),
		e(KindPinShard, func(e *Entry) { e.PinShard = &PinShard{Type: "counter", Shard: 7, Node: "a"} }),
		e(KindSetPaused, func(e *Entry) { e.SetPaused = &SetPaused{On: true} }),
		e(KindSetStrategy, func(e *Entry) {
			e.SetStrategy = &SetStrategy{Type: "counter", Spec: spec, Expect: 1, Cause: CauseSwap}
		}),
		e(KindStrategyOutcome, func(e *Entry) {
			e.StrategyOutcome = &StrategyOutcome{Type: "counter", Seq: 2, Failure: "trap: unreachable"}
		}),
		e(KindSetShadow, func(e *Entry) {
			e.SetShadow = &SetShadow{Type: "counter", Spec: spec, Expect: 2, Shadow: 3, Cause: CauseOperator}
		}),
		e(KindPromote, func(e *Entry) { e.Promote = &Promote{Type: "counter", Expect: 2, Shadow: 3} }),
		e(KindRestore, func(e *Entry) { e.Restore = &Restore{Backup: incA, Stage: RestoreOpening, Above: 9} }),
		e(KindRollback, func(e *Entry) { e.Rollback = &Rollback{Type: "counter", Expect: 2} }),
		e(KindReleaseHandovers,
			func(e *Entry) { e.ReleaseHandovers = &ReleaseHandovers{Type: "counter", Shards: epochs} }),
		e(KindActivateVersion, func(e *Entry) {
			e.ActivateVersion = &ActivateVersion{Version: 2, Servers: []sharding.Incarnation{incA}}
		}),
		e(KindSettleTTL, func(e *Entry) { e.SettleTTL = &SettleTTL{Longest: 5000, Was: 9000} }),
		e(KindGiveUpStore, func(e *Entry) { e.GiveUpStore = &GiveUpStore{Store: incA} }),
		e(KindChangeSets, func(e *Entry) { e.ChangeSets = setChanges }),
		e(KindAbortMove, func(e *Entry) { e.AbortMove = &AbortMove{Type: "counter", Shard: 7, Task: 40} }),
		e(KindSetTypeDrain, func(e *Entry) { e.SetTypeDrain = &SetTypeDrain{Member: memA, Type: "counter", On: true} }),
		e(KindSetService, func(e *Entry) {
			e.SetService = &SetService{Type: "cart", Activates: true, Record: ServiceRecord{
				Seq: 2, Changed: 7, Cause: CauseRollback, Failure: "boom",
				Active:   ServiceCode{URL: "http://127.0.0.1:9000/", Name: "cart", Release: "1.1", Version: 2},
				Previous: &ServiceCode{}, Shadow: &ServiceCode{Module: [32]byte{1}, Source: "cart.wasm"},
			}}
		}),
		e(KindForgetNode, func(e *Entry) { e.ForgetNode = &ForgetNode{Node: "a"} }),
		e(KindDropType, func(e *Entry) { e.DropType = &DropType{Type: "cart"} }),
		e(KindFinishDrop, func(e *Entry) { e.FinishDrop = &FinishDrop{Type: "cart", Index: 40} }),
		e(KindEvictStore, func(e *Entry) { e.EvictStore = &EvictStore{Store: incA} }),
		e(KindSetMinReplicas, func(e *Entry) { e.SetMinReplicas = &SetMinReplicas{Type: "counter", Min: 2} }),
		e(KindSetHealth, func(e *Entry) {
			e.SetHealth = &SetHealth{
				Member:     sharding.Member{Node: "a", Incarnation: incA},
				Conditions: Conditions{{Fault: FaultService, Type: "cart", Message: "refused"}},
			}
		}),
		e(KindReshard, func(e *Entry) { e.Reshard = &Reshard{Type: "counter", Shards: 400, Paused: true} }),
		e(KindAdvanceSplits, func(e *Entry) { e.AdvanceSplits = splitSteps }),
		e(KindSetLeaseVoters, func(e *Entry) {
			e.SetLeaseVoters = &SetLeaseVoters{Members: []sharding.Member{{Node: "a", Incarnation: incA}}}
		}),
		e(KindRecordBackup, func(e *Entry) {
			e.RecordBackup = &BackupRecord{Location: "s3://b/", Name: "n", Began: 7, Bytes: 8, Warning: "w"}
		}),
		e(KindAudit, func(e *Entry) {
			e.Audit = &Audit{Node: "a", Requests: []AuditedRequest{{Action: "entity.put", Outcome: "ok", Repeats: 1}}}
		}),
		e(KindReleaseHold, func(e *Entry) { e.ReleaseHold = &ReleaseHold{} }),
		e(KindSetProjection, func(e *Entry) {
			e.SetProjection = &SetProjection{
				Type: "cart", Key: "feeds.sql", Spec: "toSql", FromFile: true, Resync: true,
			}
		}),
		e(KindSetRule, func(e *Entry) {
			e.SetRule = &SetRule{Type: "counter", Rule: RulePrefer, Selectors: []string{"zone=a", "!spot"}, Force: true}
		}),
		e(KindPlanStandbys, func(e *Entry) {
			e.PlanStandbys = &PlanStandbys{Type: "counter", Standbys: []ShardStore{{Shard: 7, Epoch: 3, Store: incA}}}
		}),
		e(KindUpdateWorkers, func(e *Entry) {
			worker, shards := []sharding.Member{{Node: "w1", Incarnation: incA}}, []ShardEpoch{{Shard: 7, Epoch: 3}}
			e.UpdateWorkers = &UpdateWorkers{Types: []WorkerChanges{{
				Type: "poller", Resize: true, Joined: []JoinedWorker{{worker[0], NodeInfo{HTTP: "10.0.0.5:9000"}}},
				Ending: worker, Health: []SetHealth{{Member: worker[0]}}, Gone: worker, Expired: worker,
				Stopped: shards, Failed: shards, TimedOut: shards, Lapsed: shards,
			}}}
		}),
		e(KindStoreFigures, func(e *Entry) {
			figures := []ShardFigure{{Shard: 1, Figure: 400_000}, {Shard: 2, Figure: NoFigure}}
			e.StoreFigures = &StoreFigures{Type: "poller", Metric: "heap", Shards: 4, ReadAt: 9, Figures: figures}
		}),
		e(KindSetWorkerSetting, func(e *Entry) {
			e.SetWorkerSetting = &SetWorkerSetting{Type: "poller", Key: "worker.lease", From: WorkerSettings{Lease: 9}}
		}),
		e(KindEditNames, func(e *Entry) {
			e.EditNames = &EditNames{
				Type: "camera", Put: []NamedShard{{Name: "gate-3", Data: []byte(`{"fps":5}`), Require: "site=oslo"}},
				Delete: []string{"a"}, Pause: []string{"b"}, Resume: []string{"c"},
			}
		}),
	}
}

var splitSteps = &AdvanceSplits{Type: "counter", Steps: []SplitStep{
	{Child: 107, Epoch: 4, To: SplitSwitched}, {Child: 108, Epoch: 2, Why: "full"},
}}

var setChanges = &ChangeSets{Type: "counter", Changes: []SetChange{
	{Shard: 7, Epoch: 3, Number: 30, Task: 40, Set: []sharding.Incarnation{incA}, Failed: incA, Why: "it is away"},
}}

// counted has what tells how far stores have come: all of it is left out where a node has none.
func counted() (messages []Message, entries []*Entry) {
	count := &StoreCount{Start: 300, Records: 70_000}
	kept := NodeInfo{Address: "a:1", MaxWire: 2, Store: incA}
	return []Message{
			&Register{Info: kept, Regions: []RegionInfo{}, Count: count},
			&Renew{Seq: 1, SentAt: 2, Count: count},
			&Stopping{Count: count},
			&RegisterAck{Term: 1, ClusterID: incA, Revision: rev, LeaseTTL: 5000, Start: 300},
		}, []*Entry{
			{V: 2, Kind: KindRegister, Register: &RegisterNode{
				Member: memA, Info: kept, Regions: []RegionInfo{}, Count: count,
			}},
			{V: 2, Kind: KindDeregister, Deregister: &Deregister{Member: memA, Cause: CauseStopped, Count: count}},
			{V: 2, Kind: KindGrantLeases, GrantLeases: &GrantLeases{
				Members: []sharding.Member{memA, memB}, TTL: 5000, Counts: []StoreCount{*count, {}},
			}},
			{V: 2, Kind: KindGiveUpStore, GiveUpStore: &GiveUpStore{Store: incA, Keep: count}},
		}
}

// Every control message and entry comes back as it went, and every kind is in the lists.
func TestRoundTrip(t *testing.T) {
	kinds := 0
	for _, k := range frameKinds[:FrameDeliver] {
		if k.name != "" {
			kinds++
		}
	}
	require.Len(t, controls(), kinds)
	messages, more := counted()
	for _, m := range append(controls(), messages...) {
		b, err := AppendFrameUnder(Version, []byte("before"), m)
		require.NoError(t, err, m.FrameKind())
		require.True(t, bytes.HasPrefix(b, []byte("before")))
		got, err := DecodeFrame(b[len("before"):])
		require.NoError(t, err, m.FrameKind())
		require.Equal(t, m, got)
	}
	kinds = 0
	for _, k := range entryKinds {
		if k.name != "" {
			kinds++
		}
	}
	require.Len(t, entries(), kinds)
	for _, e := range append(entries(), more...) {
		b, err := EncodeEntry(e)
		require.NoError(t, err, e.Kind)
		got, err := DecodeEntry(b)
		require.NoError(t, err, e.Kind)
		require.Equal(t, e, got)
	}
}

// The bytes of each version are frozen: nodes of two builds run side by side, and logs outlive builds.
func TestGolden(t *testing.T) {
	var out strings.Builder
	write := func(messages []Message, entries []*Entry) {
		for _, m := range messages {
			b, err := AppendFrameUnder(Version, nil, m)
			require.NoError(t, err)
			fmt.Fprintf(&out, "frame %s %s\n", m.FrameKind(), hex.EncodeToString(b))
		}
		for _, e := range entries {
			b, err := EncodeEntry(e)
			require.NoError(t, err)
			fmt.Fprintf(&out, "entry %s %s\n", e.Kind, hex.EncodeToString(b))
		}
	}
	write(controls(), entries())
	write(counted())
	if *update {
		require.NoError(t, os.MkdirAll("testdata", 0o755))
		require.NoError(t, os.WriteFile("testdata/golden.txt", []byte(out.String()), 0o644))
	}
	want, err := os.ReadFile("testdata/golden.txt")
	require.NoError(t, err)
	require.Equal(t, strings.Split(string(want), "\n"), strings.Split(out.String(), "\n"))
}

// Zero members, digests and the like take no room: a map of 100 000 shards is mostly such fields.
func TestZeroFieldsAreLeftOut(t *testing.T) {
	b, err := AppendFrame(nil, &ShardHome{Term: 1, Type: "t", Shard: ShardRecord{Shard: 1}})
	require.NoError(t, err)
	require.LessOrEqual(t, len(b), 24)
}

func TestBadFrames(t *testing.T) {
	for name, c := range map[string]struct {
		in   []byte
		is   error
		text string
	}{
		"empty":        {nil, nil, "shorter than its header"},
		"old version":  {[]byte{0, 1, 0xa0}, ErrVersion, fmt.Sprint("reads 1 to ", Version)},
		"next version": {[]byte{Version + 1, 1, 0xa0}, ErrVersion, fmt.Sprint("version ", Version+1)},
		"unknown":      {[]byte{1, 63, 0xa0}, ErrUnknownKind, "63"},
		"unknown data": {[]byte{1, 200, 0xa0}, ErrUnknownKind, "200"},
		"cut":          {[]byte{1, byte(FrameRenew), 0xa3, 0}, nil, "decode Renew"},
		"trailing":     {[]byte{1, byte(FrameLeading), 0xa0, 0}, nil, "decode Leading"},
		"indefinite":   {[]byte{1, byte(FrameLeading), 0xbf, 0xff}, nil, "decode Leading"},
		"duplicate":    {[]byte{1, byte(FrameLeading), 0xa2, 0, 1, 0, 2}, nil, "decode Leading"},
		"huge array": {[]byte{1, byte(FrameGetShardHome), 0xa1, 1, 0x9a, 0xff, 0xff, 0xff, 0xff}, nil,
			"decode GetShardHome"},
		"deep": {append([]byte{1, byte(FrameLeading), 0xa1, 0x18, 99}, bytes.Repeat([]byte{0x81}, 40)...), nil,
			"decode Leading"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := DecodeFrame(c.in)
			require.ErrorContains(t, err, c.text)
			if c.is != nil {
				require.ErrorIs(t, err, c.is)
			}
		})
	}
	_, err := DecodeFrame([]byte{1, byte(FrameLeading), 0xa2, 0, 5, 0x18, 99, 0x61, 'x'})
	require.NoError(t, err, "unknown keys are skipped: the next version may add some")
}

func TestBadEntries(t *testing.T) {
	_, err := EncodeEntry(&Entry{Kind: KindSetPaused})
	require.ErrorContains(t, err, "set_paused has 0 bodies")
	_, err = EncodeEntry(&Entry{Kind: KindSetPaused, SetPaused: &SetPaused{}, PinShard: &PinShard{}})
	require.ErrorContains(t, err, "2 bodies")
	_, err = EncodeEntry(&Entry{Kind: KindSetPaused, PinShard: &PinShard{}})
	require.Error(t, err)
	_, err = EncodeEntry(&Entry{Kind: 200})
	require.ErrorIs(t, err, ErrUnknownKind)
	b, err := encMode.Marshal(&Entry{V: Version + 1, Kind: KindSetPaused, SetPaused: &SetPaused{}})
	require.NoError(t, err)
	_, err = DecodeEntry(b)
	require.ErrorIs(t, err, ErrVersion)
}

func FuzzDecodeFrame(f *testing.F) {
	for _, m := range controls() {
		b, err := AppendFrameUnder(Version, nil, m)
		require.NoError(f, err)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := DecodeFrame(b)
		if err != nil {
			return
		}
		again, err := AppendFrameUnder(Version, nil, m)
		if err != nil {
			t.Fatalf("%#v was decoded and cannot be encoded: %v", m, err)
		}
		m2, err := DecodeFrame(again)
		if err != nil {
			t.Fatal(err)
		}
		third, err := AppendFrameUnder(Version, nil, m2)
		if err != nil || !bytes.Equal(again, third) {
			t.Fatalf("%x and %x: one message, two forms (%v)", again, third, err)
		}
	})
}

func FuzzDecodeEntry(f *testing.F) {
	for _, e := range entries() {
		b, err := EncodeEntry(e)
		require.NoError(f, err)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := DecodeEntry(b)
		if err != nil {
			return
		}
		again, err := EncodeEntry(e)
		if err != nil {
			t.Fatal(err)
		}
		e2, err := DecodeEntry(again)
		if err != nil {
			t.Fatal(err)
		}
		if third, err := EncodeEntry(e2); err != nil || !bytes.Equal(again, third) {
			t.Fatalf("one entry, two forms: %v", err)
		}
	})
}

// Every enum value has a name of its own.
func TestNames(t *testing.T) {
	seen := map[string]bool{}
	for _, m := range controls() {
		n := m.FrameKind().String()
		require.False(t, seen[n])
		require.Equal(t, reflect.TypeOf(m).Elem().Name(), n)
		seen[n] = true
	}
	require.Equal(t, "kind 255", Kind(255).String())
	require.True(t, errors.Is(fmt.Errorf("x: %w", ErrVersion), ErrVersion))
}
