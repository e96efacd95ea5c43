// The answers of a node, as far as the page reads them. /openapi.json describes them whole.

export interface Overview {
  cluster: string;
  node: string;
  admin: boolean;
  types: ShardedType[];
}

export interface ShardedType {
  name: string;
  persistence: string;
  proxy?: boolean;
  workers?: boolean;
  named?: boolean;
  onDemand?: boolean;
}

/** ShardKey is the name of a shard if it has one, and otherwise its number. */
export type ShardKey = number | string;

export interface NamedShards {
  shards: NamedShard[];
  next?: string;
  total?: number;
  metrics?: string[];
}

/** ShardFigures has a shard's values by metric. `load` has the declared ones. */
export interface ShardFigures {
  measured?: Record<string, number>;
  load?: Record<string, number>;
}

export interface WorkerLoad {
  metric: string;
  sum: number;
  /** These count shards. */
  declared?: number;
  unknown?: number;
}

export interface HardLimit {
  of: string;
  used: number;
  unknown?: number;
  most: number;
}

export interface HotShard {
  metric: string;
  /** It is absent if there is a name. */
  shard: number;
  name?: string;
  node: string;
  value: number;
  declared?: boolean;
  percent: number;
}

export interface NamedShard extends ShardFigures {
  name: string;
  state: string;
  require?: string;
  owner?: string;
  pinned?: string;
  blocked?: string;
  failedOn?: string;
  failure?: string;
}

export interface Workers {
  types: WorkerType[];
}

export interface WorkerType {
  type: string;
  shards: number;
  unowned: number;
  unserved?: number;
  count: number;
  unhealthy: number;
  overdue: number;
  workers: Worker[];
  excluded?: number;
  losses?: { count: number; since: string; missing: number; latest: LostWorker[] };
  troubles?: { trouble: Trouble; count: number; shards: TroubledShard[] }[];
  hottest?: HotShard[];
}

export interface LostWorker {
  name: string;
  time: string;
  zone: string;
  shards: number;
}

export type Trouble = "deadly" | "failing" | "unowned" | "down" | "slow";

export interface TroubledShard {
  /** It is absent if there is a name. */
  shard: number;
  name?: string;
  node: string;
  blocked?: string;
  delay?: string;
  failedOn?: string;
  failure?: string;
}

export interface Worker {
  name: string;
  incarnation: string;
  state: "up" | "joining" | "draining" | "replaced";
  unhealthy?: string;
  overdue: boolean;
  forbidden: boolean;
  drained?: boolean;
  warning?: string;
  address: string;
  zone: string;
  tags?: Record<string, string>;
  capacity: number;
  shards: number;
  starting: number;
  stopping: number;
  preparing?: number;
  metrics?: Record<string, number>;
  load?: WorkerLoad[];
  limits?: HardLimit[];
  lastCallMs: number;
}

export interface Members {
  members: Member[];
  paused: boolean;
  singlePoints?: { type: string; nodes: string[]; zones: string[] }[];
  warnings: string[];
}

export interface Member {
  name: string;
  http: string;
  state: "joining" | "up" | "draining" | "failed" | "left";
  address: string;
  roles: string[];
  tags?: Record<string, string>;
  zone: string;
  version: string;
  leader: boolean;
  voter: boolean;
  shards: number;
  conditions?: { cause: string; type?: string; message: string }[];
  drainingTypes?: { type: string; shards: number; standbys: number }[];
}

export interface Load {
  node: string;
  cpu: number | null;
  memory: number | null;
  disk: number | null;
  entities: number | null;
  rate: number | null;
  bytes: number | null;
  rateShare: FairShare | null;
  bytesShare: FairShare | null;
  connections?: number;
  failedRequests?: number;
  metrics?: { type: string; name: string; value: number | null }[];
}

export interface FairShare {
  fair: number;
  percent: number | null;
  hot: boolean;
}

export type Resource = "rate" | "bytes";

export interface ShardLoad {
  type: string;
  shard: number;
  node: string;
  entities: number;
  rate: number;
  bytes: number;
  meanRate: number;
  metrics?: Record<string, number>;
}

export interface EntityLoad {
  type: string;
  id: string;
  escapedId: string;
  shard: number;
  node: string;
  rate: number;
}

export interface Levels {
  type: string;
  by: Resource;
  bounds: number[];
  shards: string;
}

export interface ClusterLoad {
  nodes: Load[];
  busiest: ShardLoad[];
  largest: ShardLoad[];
  levels: Levels | null;
  workers?: WorkerType[];
}

export interface ShardMap {
  type: string;
  nodes: string[];
  homes: number[];
  moving: { shard: number; to: string }[];
  waiting: number[];
  starting?: number[];
}

export interface ShardRows {
  type: string;
  shards: { shard: number; node: string; standbys?: string[] }[];
}

export interface Schedule {
  types?: string[];
  to: string;
  every?: string;
  keep?: string;
  lastSuccess?: Backup;
  lastFailure?: Backup;
}

export interface Backups extends Schedule {
  typeSchedules?: Schedule[];
  failing: boolean;
  warnings: string[];
}

export interface Backup {
  path: string;
  began: string;
  error?: string;
}

export interface Rules {
  types: TypeRules[];
  pins?: { type: string; count: number; shards: number[] }[];
}

export interface TypeRules {
  workers?: boolean;
  type: string;
  require: string;
  prefer: string[];
  hosts: string[];
  unpreferred: number;
  violations: Violation[];
  belowCount?: number;
  key_separator?: string;
  colocate_with?: string;
  colocateInactive?: string;
  apart?: number;
  apartShards?: number[];
}

export interface Violation {
  node: string;
  shards: number;
  standbys: number;
  pins: number;
  draining: boolean;
  stale?: number;
}

export interface Replication {
  types: TypeReplication[];
  nodes: { node: string; standbys: number; corrupt: number; fault: string }[];
  silent?: string[];
  warnings: string[];
}

export interface TypeReplication {
  type: string;
  standby: number;
  minReplicas: number;
  underReplicated: number;
  belowMinReplicas: number;
  blocked: number;
}

export interface Health {
  types: { type: string; hosts: number; waiting: number; stuck?: number }[];
  nodes: NodeReadiness[];
  silent: string[];
  restoring: boolean;
}

export interface NodeReadiness {
  node: string;
  waitsFor: string[];
  warnings: string[];
}

export interface Migration {
  type: string;
  shard: number;
  from: string;
  to: string;
  purpose: "move" | "standby";
  phase: string;
  bytes: number;
  total: number;
  rate: number;
  secondsLeft: number | null;
  note: string;
}

export interface Step {
  /** It is absent if there is a name. */
  shard: number;
  name?: string;
  from: string;
  to: string;
  reason?: string;
}

export interface Flow {
  from: string;
  to: string;
  count: number;
}

export interface Decision {
  cause: string;
  source?: string;
  strategy?: string;
  digest?: string;
  reason?: string;
  verdict?: string;
  record?: string;
  leader?: string;
  before?: { node: string; shards: number }[];
}

export interface ClusterEvent {
  id: string;
  time: string;
  kind: string;
  warning: boolean;
  text: string;
  why?: string;
  summary?: boolean;
  node?: string;
  workers?: string[];
  type?: string;
  count?: number;
  flows?: Flow[];
  shards?: Step[];
  decision?: Decision;
  /** Set if the page has made this event, and not the cluster. */
  observed?: boolean;
}

export interface Explanation extends Decision, ShardFigures {
  metrics?: string[];
  workerLoad?: WorkerLoad[];
  workerLimits?: HardLimit[];
  status?: string;
  trouble?: Trouble;
  delay?: string;
  require?: string;
  failedOn?: string;
  failure?: string;
  minReplicas?: number;
  node: string;
  epoch: number;
  state: string;
  standbys?: string[];
  pinned?: string;
  blocked?: string;
  violation?: string;
  lastRebalance?: string;
  deferred?: string;
  follows?: { type: string; shard: number };
  apart?: string;
}

export interface Use {
  last: number | null;
  p99: number | null;
  limit: number;
}

export interface Module {
  digest: string;
  source: string;
  state: string;
  calls: number;
  failures: number;
  fuel: Use;
  time: Use;
  lastFailure: { source: string; verdict: string; text: string } | null;
}

export interface Strategy extends Module {
  type: string;
  revision: number;
  shadow: Shadow | null;
  previous: { digest: string; source: string } | null;
  findings?: { name: string; detail: string }[];
  goal?: { summary: string; violations?: string[]; error?: string };
  rejected?: { node: string; reason: string }[];
}

export interface Shadow extends Module {
  compared: number;
  differed: number;
  last: { op: string; at: string; counts: { active: number; shadow: number }; active: Step[]; shadow: Step[] } | null;
}

export interface DeadLetters {
  total: number;
  recent: number;
  letters: DeadLetter[];
  silent: string[];
}

export interface DeadLetter {
  time: string;
  node: string;
  type: string;
  entity: string;
  escapedId?: string;
  path: string;
  from: string;
  reason: string;
}

export interface Backlogs {
  types: { type: string; node: string; backlog: number; waitSeconds: number; refusalRate: number }[];
  silent: string[];
}

export interface Code {
  url?: string;
  digest?: string;
  source?: string;
  name: string;
  release: string;
  /** Of the state. 0 is unknown. */
  version: number;
}

export interface Service {
  type: string;
  revision: number;
  cause: "file" | "swap" | "promote" | "rollback";
  changed: string | null;
  failure?: string;
  rollbackError?: string;
  previousError?: string;
  unreadable?: number;
  probation: boolean;
  active: Code;
  previous: Code | null;
  shadow: ServiceShadow | null;
  nodes: ServiceHost[];
  recent?: ServiceStats;
  total?: ServiceStats;
  unmeasured?: string[];
}

export interface ServiceStats {
  turns: number;
  failed: number;
  bad: number;
  unavailable: number;
  calls: number;
  failedCalls: number;
  failedEffects: number;
  p50Seconds: number | null;
  p99Seconds: number | null;
}

export interface ServiceHistory {
  minutes: ServiceMinute[];
  unmeasured: string[];
}

export interface ServiceMinute extends ServiceStats {
  time: string;
}

export interface ServiceCommands {
  commands: CommandStats[];
  unmeasured: string[];
}

export interface CommandStats extends Omit<ServiceStats, "calls" | "failedCalls" | "failedEffects"> {
  command: string;
  rate: number;
  refused: number;
  timed: number;
}

export interface ServiceHost {
  node: string;
  running: Code | null;
  drift: Code | null;
  recent?: ServiceStats;
  error?: string;
}

export interface ServiceShadow extends Code {
  compared: number;
  different: number;
  skipped: number;
  newerState?: number;
  errors: number;
  lastError?: string;
  commands: { command: string; compared: number; different: number }[];
}

export interface Difference {
  time: string;
  node: string;
  id: string;
  command: string;
  message: string;
  path: string;
  active: string;
  shadow: string;
}

export interface EntityName {
  type: string;
  id: string;
  escapedId: string;
}

export interface Outliers {
  slowest: (EntityName & { shard: number; node: string; turnSeconds: number })[];
  silent: string[];
}

export interface EntityIds {
  ids: string[];
  escapedIds?: string[];
  next?: string;
  skipped?: number[];
}

export interface Silent {
  silentNodes: { node: string; reason: string }[];
  silentEntities: (EntityName & { reason: string })[];
}

export interface Retried extends Silent {
  work: number;
  next: string;
}

// The views below are read with parseVerbatim, which turns states, log entries and 64-bit numbers into JSON text.

export interface Work {
  number: string;
  kind: "alarm" | "send" | "effect" | "answer";
  name: string;
  to?: string;
  escapedTo?: string;
  message?: string;
  status: "waiting" | "running" | "parked" | "skipping";
  due?: string;
  tries: number;
  failingSince?: string;
  error?: string;
}

export interface Entity extends EntityName {
  exists: boolean;
  state?: string;
  stateText?: string;
  stateBytes: number;
  version?: number;
  etag?: string;
  release?: string;
  written?: string;
  unreadable?: string;
  open: number;
  work: Work[];
  collections?: Collection[];
  busy?: string;
}

export interface Collection {
  name: string;
  count: number;
  bytes: number;
}

export interface EntriesPage {
  entries: { key: string; value: string }[];
  next?: string;
}

export interface History {
  retentionSeconds: number;
  states: PastState[];
  next?: number;
}

export interface PastState {
  /** "0" is the present state. */
  number: string;
  exists: boolean;
  release?: string;
  written?: string;
  replaced?: string;
  version?: number;
  etag?: string;
  state?: string;
  omitted?: string;
  otherEntries?: boolean;
}

export interface Stuck extends Silent {
  totals: { type: string; work: number; entities: number }[];
  entities: (EntityName & { unreadable?: string; stuck: number; work: Work[] })[];
  next: string;
}

export interface LogPage {
  entries: { position: string; value: string }[];
  first: string;
}

export interface Reshard {
  state: "idle" | "running" | "paused";
  goal: number;
  splits: number;
  finished: number;
  obstacle?: string;
  advice?: string;
}

export interface ShardList {
  count: number;
  first?: number[];
  names?: string[];
}

export type PlanShards = Record<"down" | "blocked" | "underReplicated" | "fewerZones" | "againstRule", ShardList>;
export type PlanUsage = Record<"shards" | "standbys" | "rate" | "bytes", number>;

export type PlanSpread = Record<"workers" | "fewest" | "most", number>;

export interface Plan {
  verdict: "safe" | "degraded" | "unknown" | "unsafe";
  findings: { message: string }[];
  notes: string[];
  quorum: boolean;
  voters: number;
  votersUp: number;
  types: { type: string; now: PlanShards; atOnce: PlanShards; recovered: PlanShards }[];
  nodes: { name: string; zone: string; change?: string; now: PlanUsage; after: PlanUsage }[];
  workers?: { type: string; now: PlanSpread; after: PlanSpread }[];
  moves: number;
  copyBytes: number;
  seconds: number;
  nodeRate: number;
  fewest?: { nodes: number; zones: { zone: string; nodes: number }[]; nodeRate: number; reason: string };
}
