package protocol

import "fmt"

// kind is what is known of a number: its name, and the version that brought it. Nothing is written under an earlier
// version than that.
type kind struct {
	name  string
	since uint8
}

// under gives the version that brought the kind, or says that the cluster's active one is older.
func (k kind) under(active uint8) (since uint8, err error) {
	if k.name != "" && (k.since == 0 || k.since > active) {
		return 0, fmt.Errorf("%w: version %d brought it, and the cluster's is %d yet", ErrInactive, k.since, active)
	}
	return max(k.since, OldestVersion), nil
}

// entryKinds names the kinds of log entry.
var entryKinds = [256]kind{
	KindCreateCluster:    {"create_cluster", 1},
	KindConfigure:        {"configure", 1},
	KindPutServer:        {"put_server", 1},
	KindRemoveServer:     {"remove_server", 1},
	KindRegister:         {"register", 1},
	KindDeregister:       {"deregister", 1},
	KindGrantLeases:      {"grant_leases", 1},
	KindSetDrain:         {"set_drain", 1},
	KindBeginPass:        {"begin_pass", 1},
	KindPlanMoves:        {"plan_moves", 1},
	KindAssignHomes:      {"assign_homes", 1},
	KindCompleteHandOff:  {"complete_hand_off", 1},
	KindFenceShards:      {"fence_shards", 1},
	KindReleaseShards:    {"release_shards", 1},
	KindPinShard:         {"pin_shard", 1},
	KindSetPaused:        {"set_paused", 1},
	KindSetStrategy:      {"set_strategy", 1},
	KindStrategyOutcome:  {"strategy_outcome", 1},
	KindReleaseHandovers: {"release_handovers", 1},
	KindSetShadow:        {"set_shadow", 1},
	KindPromote:          {"promote", 1},
	KindRollback:         {"rollback", 1},
	KindRestore:          {"restore", 3},
	KindActivateVersion:  {"activate_version", 2},
	KindSettleTTL:        {"settle_ttl", 2},
	KindGiveUpStore:      {"give_up_store", 2},
	KindChangeSets:       {"change_sets", 3},
	KindAbortMove:        {"abort_move", 3},
	KindPlanStandbys:     {"plan_standbys", 3},
	KindEvictStore:       {"evict_store", 5},
	KindSetMinReplicas:   {"set_min_replicas", 5},
	KindSetTypeDrain:     {"set_type_drain", 6},
	KindSetService:       {"set_service", 6},
	KindForgetNode:       {"forget_node", 7},
	KindDropType:         {"drop_type", 7},
	KindFinishDrop:       {"finish_drop", 7},
	KindSetHealth:        {"set_health", 8},
	KindReshard:          {"reshard", 8},
	KindAdvanceSplits:    {"advance_splits", 8},
	KindSetLeaseVoters:   {"set_lease_voters", 8},
	KindRecordBackup:     {"record_backup", VersionOfBackupRecords},
	KindAudit:            {"audit", VersionOfRecovery},
	KindSetProjection:    {"set_projection", VersionOfProjections},
	KindReleaseHold:      {"release_hold", VersionOfRecovery},
	KindSetRule:          {"set_rule", 9},
	KindUpdateWorkers:    {"update_workers", VersionOfWorkers},
	KindEditNames:        {"edit_names", VersionOfSafeDefaults},
	KindSetWorkerSetting: {"set_worker_setting", VersionOfWorkerSettings},
	KindStoreFigures:     {"store_figures", VersionOfStoredFigures},
}

// String gives the kind's name.
func (k Kind) String() string {
	if n := entryKinds[k].name; n != "" {
		return n
	}
	return fmt.Sprintf("kind %d", uint8(k))
}

// Allowed says whether an entry of this kind may be written under a version. The entry that activates a version is
// written under that one.
func (k Kind) Allowed(active uint8) error {
	if _, err := entryKinds[k].under(active); err != nil {
		return fmt.Errorf("%s: %w", k, err)
	}
	return nil
}

// frameKinds names the kinds of frame. A frame begins with the version that brought its kind.
var frameKinds = [256]kind{
	FrameRegister:        {"Register", 1},
	FrameRenew:           {"Renew", 1},
	FrameStopping:        {"Stopping", 1},
	FrameGetShardHome:    {"GetShardHome", 1},
	FrameHandOffComplete: {"HandOffComplete", 1},
	FrameHandOffRefused:  {"HandOffRefused", 1},
	FrameShardsStopped:   {"ShardsStopped", 1},
	FrameShardStarted:    {"ShardStarted", 1},
	FrameChangeSets:      {"ChangeSets", 3},
	FrameStrays:          {"Strays", 3},
	FrameHealthReport:    {"HealthReport", 8},
	FrameAdvanceSplits:   {"AdvanceSplits", 8},
	FrameLeaseRevoked:    {"LeaseRevoked", 8},
	FrameRevokeLease:     {"RevokeLease", 8},
	FrameAskIdle:         {"AskIdle", VersionOfIdleMoves},
	FrameShardsIdle:      {"ShardsIdle", VersionOfIdleMoves},
	FrameRegisterAck:     {"RegisterAck", 1},
	FrameLeaseAck:        {"LeaseAck", 1},
	FrameShardMapUpdate:  {"ShardMapUpdate", 1},
	FrameShardHome:       {"ShardHome", 1},
	FrameStartShard:      {"StartShard", 1},
	FrameHandOff:         {"HandOff", 1},
	FrameKillShard:       {"KillShard", 1},
	FrameLeading:         {"Leading", 1},
	FrameDeliver:         {"Deliver", 1},
	FrameReply:           {"Reply", 1},
	FrameSenderMoved:     {"SenderMoved", 1},
	FrameSenderDone:      {"SenderDone", 1},
	FrameRoute:           {"Route", 1},
	FrameRouteReply:      {"RouteReply", 1},
	FrameDepthQuery:      {"DepthQuery", 1},
	FrameDepths:          {"Depths", 1},
	FrameSenderSplit:     {"SenderSplit", 8},
	FrameWithdraw:        {"Withdraw", VersionOfRecovery},
}

// String gives the message's name.
func (k FrameKind) String() string {
	if n := frameKinds[k].name; n != "" {
		return n
	}
	return fmt.Sprintf("frame %d", uint8(k))
}
