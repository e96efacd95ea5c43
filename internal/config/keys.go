package config

import (
	"slices"
	"time"
)

// key is one key of node.toml: the single place that knows its name, meaning, bounds and where it is kept.
type key struct {
	name  string // dotted below its table
	field func(c *Config, i int) any
	doc   string // why it is there, its unit, what it may be

	min, max int64    // of an int, duration (ns), size or rate, both included; max 0: no bounds
	orZero   bool     // 0 is allowed too
	oneOf    []string // of a text
	secret   bool     // never shown, not even when it is wrong
	sample   string   // TOML that Sample gives instead of the default
	standard string   // the default in the reference, where the field has none
	example  string   // TOML shown as a comment, for keys whose default is nothing or this machine's
}

// table is one [table] of node.toml.
type table struct {
	name  string // empty: the top of the file
	list  bool   // [[table]], any number of them
	doc   string
	keys  []key
	count func(c *Config) int
	add   func(c *Config)
	clear func(c *Config)
}

const (
	day = 24 * time.Hour
)

var routerStrategies = []string{string(RouteRoundRobin), string(RouteRandom), string(RouteConsistentHashing),
	string(RouteSmallestMailbox), string(RouteBroadcast)}

// tables is every key of node.toml, in the order of the file.
var tables = []table{
	{
		doc: "Drover node configuration. Values are the defaults, except the samples in [[type]], [[router]] and " +
			"[[routee]]. Environment variables override this file (DROVER_GOSSIP_BIND sets gossip.bind), and flags " +
			"(--set gossip.bind=...) override both.\n" +
			"'drover config check' validates the configuration; 'drover config show' prints the effective values.\n" +
			"Relative paths in this file are resolved against its directory. A leading ~ is the home directory.",
		keys: []key{
			{name: "cluster", field: func(c *Config, _ int) any { return &c.Cluster },
				doc: "Display name of the cluster. Its identity is the cluster ID generated at bootstrap."},
			{name: "name", field: func(c *Config, _ int) any { return &c.Name }, example: `"a"`,
				doc: "Node name, unique in the cluster and stable across restarts: up to 128 letters, digits, " +
					"'.', '-' and '_'. Defaults to the host name."},
			{name: "data_dir", field: func(c *Config, _ int) any { return &c.DataDir },
				doc: "Directory for persistent data: identity, Raft log, modules and embedded entity state. Nodes " +
					"cannot share it."},
			{
				name:  "shutdown_timeout",
				field: func(c *Config, _ int) any { return &c.ShutdownTimeout },
				min:   0,
				max:   int64(time.Hour),
				doc: "Time allowed after SIGTERM to hand off shards and drain routees. Remaining work is " +
					"abandoned and logged. Range: 0s to 1h.",
			},
			{name: "shutdown_delay", field: func(c *Config, _ int) any { return &c.ShutdownDelay },
				doc: "How long after SIGTERM the node keeps forwarding requests, so that load balancers can notice " +
					"the shutdown. \"auto\" is 7s if /readyz has been checked regularly, and otherwise 0s."},
			{name: "leave_on_shutdown", field: func(c *Config, _ int) any { return &c.LeaveOnShutdown },
				doc: "Give up the vote and all replicas at a shutdown, as 'drover cluster leave' does. Set it on " +
					"machines that are discarded, as by an autoscaler."},
			{name: "roles", field: func(c *Config, _ int) any { return &c.Roles },
				doc: "The coordinator role lets the node vote and lead. You can define other roles and require " +
					"them in a type or router. A node without a type's role only forwards its messages."},
			{name: "zone", field: func(c *Config, _ int) any { return &c.Zone },
				doc: "Optional failure domain. Voters and replicas are spread over zones, and strategies see it."},
			{name: "capacity", field: func(c *Config, _ int) any { return &c.Capacity }, min: 1, max: 1_000_000,
				doc: "Relative weight of this node, passed to strategies; 100 is one unit. " +
					"builtin:hash and builtin:leastshard ignore it. Range: 1 to 1_000_000."},
		},
	},
	{
		name: "tags",
		doc: "Labels for placement rules and strategies. Limited to 512 bytes in total, including Drover's own " +
			"tags. Reloaded on SIGHUP.",
		keys: []key{
			{name: "", field: func(c *Config, _ int) any { return &c.Tags }, example: `rack = "r7"`,
				doc: "Any key with a string value. A key with dots or a slash, such as " +
					"\"karpenter.sh/capacity-type\", needs quotes."},
		},
	},
	{
		name: "gossip",
		doc:  "Node discovery and failure detection (Serf, over TCP and UDP). See docs/operations/networking.md.",
		keys: []key{
			{name: "bind", field: func(c *Config, _ int) any { return &c.Gossip.Bind },
				doc: "Listen address (IP or localhost, with port). Port 0 picks a free port; 0.0.0.0 listens on " +
					"all interfaces."},
			{name: "advertise", field: func(c *Config, _ int) any { return &c.Gossip.Advertise },
				example: `"198.51.100.7:30946"`,
				doc: "IP address at which other nodes reach this one, for NAT or published container ports. " +
					"Defaults to bind, or to the machine's address if bind is 0.0.0.0. The port is optional."},
			{name: "join", field: func(c *Config, _ int) any { return &c.Gossip.Join },
				doc: "Seed nodes (host:port); one reachable seed is enough. Each attempt resolves names again and " +
					"uses all their addresses. The list may include this node. A node with seeds never bootstraps " +
					"alone; see docs/operations/bootstrap.md."},
			{name: "keys", field: func(c *Config, _ int) any { return &c.Gossip.Keys }, secret: true,
				doc: "Keys that encrypt gossip and, without [tls], authenticate nodes: 16, 24 or 32 bytes in " +
					"base64 ('openssl rand -base64 32'). The first encrypts; all decrypt. To rotate, append the new " +
					"key, move it first, then remove the old one, completing each step on all nodes. Reloaded on " +
					"SIGHUP."},
			{name: "keys_file", field: func(c *Config, _ int) any { return &c.Gossip.KeysFile },
				doc: "File with one key a line, instead of keys. Reloaded when it changes."},
		},
	},
	{
		name: "transport",
		doc:  "TCP connections between nodes, including Raft traffic.",
		keys: []key{
			{name: "bind", field: func(c *Config, _ int) any { return &c.Transport.Bind },
				doc: "Listen address (IP or localhost, with port). Port 0 picks a free port; 0.0.0.0 listens on " +
					"all interfaces."},
			{name: "advertise", field: func(c *Config, _ int) any { return &c.Transport.Advertise },
				example: `"198.51.100.7:30947"`,
				doc: "IP address or host name at which other nodes reach this one, with an optional port. " +
					"Defaults to bind, or to the machine's address if bind is 0.0.0.0."},
			{name: "insecure_bind", field: func(c *Config, _ int) any { return &c.Transport.InsecureBind },
				doc: "With gossip.keys, allows non-loopback gossip and transport addresses without [tls]. " +
					"Messages between nodes are then unencrypted. With [tls], allows such gossip without a key."},
		},
	},
	{
		name: "tls",
		doc: "Mutual TLS between nodes. Set all three PEM files or none. Create them with 'drover tls ca' and " +
			"'drover tls cert'.",
		keys: []key{
			{name: "ca", field: func(c *Config, _ int) any { return &c.TLS.CA },
				doc: "CA certificates used to verify nodes. All three files are reloaded when they change."},
			{name: "cert", field: func(c *Config, _ int) any { return &c.TLS.Cert },
				doc: "This node's certificate. It must name the node and, for a voter, the coordinator role."},
			{name: "key", field: func(c *Config, _ int) any { return &c.TLS.Key },
				doc: "The certificate's private key."},
		},
	},
	{
		name: "raft",
		doc:  "The replicated log that records shard ownership.",
		keys: []key{
			{name: "bootstrap_expect", field: func(c *Config, _ int) any { return &c.Raft.BootstrapExpect }, min: 1,
				max: 1000,
				doc: "Number of coordinators needed to bootstrap a cluster. Use the same value everywhere: more " +
					"than half of the coordinators that start together. See docs/operations/bootstrap.md for when 1 " +
					"is enough. Range: 1 to 1000."},
			{
				name:  "heartbeat_timeout",
				field: func(c *Config, _ int) any { return &c.Raft.HeartbeatTimeout },
				min:   int64(50 * time.Millisecond),
				max:   int64(time.Minute),
				doc: "Time without contact from the leader before an election. Lower values fail over faster but " +
					"risk spurious elections. Range: 50ms to 1m.",
			},
			{name: "activate_after", field: func(c *Config, _ int) any { return &c.Raft.ActivateAfter },
				min: 0, max: int64(8760 * time.Hour),
				doc: "How long all nodes must run a new release before its cluster version is activated, which " +
					"rules out a downgrade. The leader's value applies. 0s waits for 'drover cluster upgrade " +
					"--activate'. See docs/operations/upgrade.md. Range: 0s to 8760h."},
			{name: "voters", field: func(c *Config, _ int) any { return &c.Raft.Voters },
				doc: "Selector for the coordinators that vote, such as !spot. Others vote only while fewer than " +
					"three match. The leader's value applies, so use the same everywhere. See " +
					"docs/operations/bootstrap.md."},
		},
	},
	{
		name: "http",
		doc:  "HTTP API, metrics and dashboard.",
		keys: []key{
			{name: "address", field: func(c *Config, _ int) any { return &c.HTTP.Address },
				doc: "Listen address (IP or localhost, with port). Port 0 picks a free port; 0.0.0.0 listens on " +
					"all interfaces."},
			{name: "advertise", field: func(c *Config, _ int) any { return &c.HTTP.Advertise },
				example: `"198.51.100.7:30080"`,
				doc: "IP address or host name published for this API, with an optional port. Defaults to address, " +
					"or to the machine's address if that is 0.0.0.0."},
			{name: "insecure_bind", field: func(c *Config, _ int) any { return &c.HTTP.InsecureBind },
				doc: "Allows a non-loopback address without a token. Anyone who reaches the port then has full " +
					"access."},
			{name: "allow_unencrypted", field: func(c *Config, _ int) any { return &c.HTTP.AllowUnencrypted },
				doc: "Allows tokens on a non-loopback address without HTTPS. Set it only if something else, such as " +
					"a service mesh or a VPN, encrypts the traffic to this port."},
			{name: "tls.cert", field: func(c *Config, _ int) any { return &c.HTTP.TLSCert },
				example: `"certs/https.pem"`,
				doc: "PEM file with the certificate for HTTPS, followed by any intermediate certificates. With it, " +
					"the port serves only HTTPS. Reloaded when it changes."},
			{name: "tls.key", field: func(c *Config, _ int) any { return &c.HTTP.TLSKey },
				example: `"certs/https-key.pem"`,
				doc:     "PEM file with the unencrypted private key of tls.cert. Reloaded when it changes."},
			{name: "tokens.admin", field: func(c *Config, _ int) any { return &c.HTTP.AdminToken }, secret: true,
				doc: "Bearer token with full access, at least 16 characters. Empty disables it."},
			{name: "tokens.read", field: func(c *Config, _ int) any { return &c.HTTP.ReadToken }, secret: true,
				doc: "Read-only bearer token, at least 16 characters. Empty disables it."},
			{name: "tokens.client", field: func(c *Config, _ int) any { return &c.HTTP.ClientToken }, secret: true,
				doc: "Bearer token for applications, at least 16 characters. It allows only /entities, /indexes, " +
					"/batches and the shard map for routing. Empty disables it. All three tokens are reloaded " +
					"on SIGHUP."},
			{name: "tokens.admin_file", field: func(c *Config, _ int) any { return &c.HTTP.AdminTokenFile },
				doc: "File with one admin token a line, instead of tokens.admin. All are valid. Write " +
					"TOKEN as NAME to name one in audit records. Reloaded when it changes. An empty file " +
					"admits nobody."},
			{name: "tokens.read_file", field: func(c *Config, _ int) any { return &c.HTTP.ReadTokenFile },
				doc: "The same for tokens.read."},
			{name: "tokens.client_file", field: func(c *Config, _ int) any { return &c.HTTP.ClientTokenFile },
				doc: "The same for tokens.client."},
			{
				name:  "max_body",
				field: func(c *Config, _ int) any { return &c.HTTP.MaxBody },
				min:   int64(KiB),
				max:   int64(4 * MiB),
				doc:   "Maximum size of a request body, such as a message. Range: 1KiB to 4MiB.",
			},
		},
	},
	{
		name: "sharding",
		doc:  "Settings shared by all types.",
		keys: []key{
			{
				name:  "rebalance_interval",
				field: func(c *Config, _ int) any { return &c.Sharding.RebalanceInterval },
				min:   int64(100 * time.Millisecond),
				max:   int64(time.Hour),
				doc:   "Interval between periodic rebalances. Range: 100ms to 1h.",
			},
			{
				name:  "move_cooldown",
				field: func(c *Config, _ int) any { return &c.Sharding.MoveCooldown },
				min:   0,
				max:   int64(time.Hour),
				doc: "Pause after a move, so that its load does not trigger another. With 0s, periodic " +
					"rebalances wait 2 seconds, and the moves that give a new node its share do not wait. " +
					"Range: 0s to 1h.",
			},
			{
				name:  "copy_budget",
				field: func(c *Config, _ int) any { return &c.Sharding.CopyBudget },
				min:   0,
				max:   1_000_000,
				doc: "Percentage of a type's state that its strategy may copy in an hour, or of a proxy type's " +
					"connections that it may close. Drains, repairs and moves to a standby are exempt. 0 disables " +
					"the limit. Range: 0 to 1_000_000.",
			},
			{
				name:  "fast_failover",
				field: func(c *Config, _ int) any { return &c.Sharding.FastFailover },
				doc: "Fail over shards with standbys or in PostgreSQL without waiting for lease_ttl. Switch it " +
					"off if machines can be suspended while their clocks stand still. The leader's value " +
					"applies.",
			},
			{
				name:  "settle",
				field: func(c *Config, _ int) any { return &c.Sharding.Settle },
				min:   0,
				max:   int64(10 * time.Minute),
				doc:   "How long a new node must be up before it receives shards. Range: 0s to 10m.",
			},
			{
				name:  "handoff_timeout",
				field: func(c *Config, _ int) any { return &c.Sharding.HandoffTimeout },
				min:   int64(100 * time.Millisecond),
				max:   int64(time.Hour),
				doc:   "Time for a moving shard's entities to stop before the handoff is forced. Range: 100ms to 1h.",
			},
			{
				name:  "lease_ttl",
				field: func(c *Config, _ int) any { return &c.Sharding.LeaseTTL },
				min:   int64(300 * time.Millisecond),
				max:   int64(5 * time.Minute),
				doc: "How long a node serves its shards without contact with the leader. Leases are renewed after " +
					"a third of it. " + clusterWide +
					" Must exceed raft.heartbeat_timeout. Range: 300ms to 5m.",
			},
			{
				name:  "buffer_messages",
				field: func(c *Config, _ int) any { return &c.Sharding.BufferMessages },
				min:   1,
				max:   100_000_000,
				doc: "Maximum messages buffered per node, for busy entities and for moving, unallocated or " +
					"unreachable shards. Further asks fail, and tells become dead letters. Range: 1 to 100_000_000.",
			},
			{
				name:  "buffer_bytes",
				field: func(c *Config, _ int) any { return &c.Sharding.BufferBytes },
				min:   int64(KiB),
				max:   int64(1024 * GiB),
				doc:   "Maximum total size of buffered messages. Range: 1KiB to 1TiB.",
			},
		},
	},
	{
		name: "migration",
		doc:  "Transfer of shard state to new owners and standbys.",
		keys: []key{
			{
				name:  "rate",
				field: func(c *Config, _ int) any { return &c.Migration.Rate },
				min:   1,
				max:   int64(100 * GiB),
				doc:   "Rate limit for the snapshots that a node sends. Range: 1B/s to 100GiB/s.",
			},
			{
				name:  "max_at_once",
				field: func(c *Config, _ int) any { return &c.Migration.MaxAtOnce },
				min:   1,
				max:   10_000,
				doc: "Maximum concurrent transfers per node, in each direction and of each priority. " +
					"Range: 1 to 10000.",
			},
			{
				name:  "pause_latency",
				field: func(c *Config, _ int) any { return &c.Migration.PauseLatency },
				min:   0,
				max:   int64(time.Hour),
				doc: "Transfers pause while the p99 commit latency exceeds this. 0s disables the check. Range: 0s " +
					"to 1h.",
			},
			{
				name:  "pause_cpu",
				field: func(c *Config, _ int) any { return &c.Migration.PauseCPU },
				min:   1,
				max:   100,
				doc:   "Transfers pause while CPU usage exceeds this percentage. Range: 1 to 100.",
			},
			{
				name:  "pause_disk_queue",
				field: func(c *Config, _ int) any { return &c.Migration.PauseQueue },
				min:   1,
				max:   1_000_000,
				doc: "Transfers pause while the disk queue is longer than this (Linux only). Range: 1 to " +
					"1_000_000.",
			},
			{
				name:  "pause_log",
				field: func(c *Config, _ int) any { return &c.Migration.PauseLog },
				min:   int64(MiB),
				max:   int64(100 * GiB),
				doc: "Memory per node for writes buffered during transfers. A transfer that needs more is " +
					"aborted. Range: 1MiB to 100GiB.",
			},
			{
				name:  "catch_up_log",
				field: func(c *Config, _ int) any { return &c.Migration.CatchUpLog },
				min:   0,
				max:   int64(100 * GiB),
				doc: "Memory per node for the writes that absent replicas miss. A replica that has missed more needs " +
					"a full copy. 0B selects the default. Range: 0B to 100GiB.",
			},
			{
				name:  "replace_after",
				field: func(c *Config, _ int) any { return &c.Migration.ReplaceAfter },
				min:   0,
				max:   int64(24 * time.Hour),
				doc: "How long a shard that still has two in-sync replicas waits for an absent one before it is " +
					"replaced. 0s selects the default. Range: 0s to 24h.",
			},
			{
				name:  "scrub_interval",
				field: func(c *Config, _ int) any { return &c.Migration.ScrubInterval },
				min:   0,
				max:   int64(8760 * time.Hour),
				doc: "Interval between checksum reads of all replicas on this node. 0s disables them. Range: 0s to " +
					"8760h.",
			},
		},
	},
	{
		name: "postgres",
		doc:  "The database for types with persistence = \"postgres\".",
		keys: []key{
			{
				name:  "url",
				field: func(c *Config, _ int) any { return &c.Postgres.URL },
				doc: "Connection URL: postgres://USER:PASSWORD@HOST:PORT/DATABASE. Never shown or logged. Can be " +
					"set with DROVER_POSTGRES_URL. Beyond loopback it needs an sslmode, such as ?sslmode=verify-full.",
			},
		},
	},
	{
		name: "type", list: true,
		doc: "A sharded entity type; repeat the table for each. Override its keys by name: --set " +
			"type.counter.strategy=builtin:hash or DROVER_TYPE_COUNTER_STRATEGY.",
		count: func(c *Config) int { return len(c.Types) },
		add:   func(c *Config) { c.Types = append(c.Types, DefaultType()) },
		clear: func(c *Config) { c.Types = nil },
		keys: slices.Concat([]key{
			{name: "name", field: func(c *Config, i int) any { return &c.Types[i].Name }, sample: `"counter"`,
				doc: "Unique type name: up to 64 letters, digits, '-' and '_'. Required."},
			{name: "entity", field: func(c *Config, i int) any { return &c.Types[i].Entity }, sample: `"counter"`,
				doc: "The entity kind. counter accepts {\"add\":n} and {\"get\":true}. kv stores a JSON document " +
					"and accepts {\"get\":true}, {\"put\":...}, {\"replace\":...}, {\"patch\":...}, " +
					"{\"merge\":...}, {\"delete\":true} and " +
					"{\"cas\":{\"version\":n,\"put\":...}}. http calls your service at url, and wasm runs your " +
					"service.module; see docs/services/README.md. proxy routes requests by key to your existing " +
					"server at url; see docs/services/existing-servers.md. worker gives the shards to your own " +
					"processes; see docs/workers/README.md. Required."},
			{name: "url", field: func(c *Config, i int) any { return &c.Types[i].URL },
				doc: "Address of the service for entity = \"http\", such as http://127.0.0.1:9000/. For wasm, the " +
					"service that runs the module's effects, if it has any. For proxy, this node's own server."},
			{name: "shards", field: func(c *Config, i int) any { return &c.Types[i].Shards }, min: 1, max: 100_000,
				doc: "Initial number of shards, the same on all nodes. drover cluster reshard changes it. " +
					"Range: 1 to 100_000."},
			{name: "key_separator", field: func(c *Config, i int) any { return &c.Types[i].KeySeparator },
				doc: "Ends the shard key of an ID: with \":\", ada:17 and ada:18 share a shard. Up to 8 bytes, the " +
					"same on all nodes, and fixed when the type is created. Empty hashes the whole ID."},
			{
				name:  "place",
				field: func(c *Config, i int) any { return &c.Types[i].Place },
				oneOf: []string{string(PlaceOnDemand), string(PlaceEager)},
				doc: "When shards are first allocated: on_demand (at their first message) or eager (once " +
					"raft.bootstrap_expect nodes are up).",
			},
			{
				name:   "strategy",
				field:  func(c *Config, i int) any { return &c.Types[i].Strategy },
				sample: `"builtin:leastshard"`,
				doc: "Allocation strategy: builtin:balanced, builtin:hash, builtin:leastshard, builtin:rendezvous, " +
					"a .wasm file, or the sha256:... digest of a module in the cluster. The default, builtin:hash, " +
					"moves most shards on every membership change; builtin:leastshard moves the fewest; " +
					"builtin:balanced evens out traffic and bytes, and suits most production clusters. " +
					"A worker type's default is builtin:leastshard. " +
					"A start or a reload proposes an edit of strategy, config or the limits below to the cluster, " +
					"and a running node also a changed .wasm file.",
			},
			{name: "digest", field: func(c *Config, i int) any { return &c.Types[i].Digest },
				doc: "Pins the strategy, even a built-in one, to this sha256:... digest. The node rejects any " +
					"other; if another is active while it leads, it does not rebalance, and allocates with " +
					"builtin:hash unless that one may have a Require. Set it on every coordinator. Reloaded " +
					"on SIGHUP."},
			{name: "signing_keys", field: func(c *Config, i int) any { return &c.Types[i].SigningKeys },
				doc: "Base64 Ed25519 public keys from 'drover strategy keygen'. If set, one of them must have " +
					"signed the strategy ('drover strategy sign'), unless it is built in. Enforced and reloaded in " +
					"the same way as digest."},
			{name: "fuel", field: func(c *Config, i int) any { return &c.Types[i].Fuel }, min: 10_000,
				max: 1_000_000_000_000, orZero: true,
				doc: "Fuel limit per strategy call; one unit is about one Wasm instruction. 0 grows with the nodes " +
					"and shards, from 50 to 400 million. Range: 0, or 10000 to 1_000_000_000_000."},
			{
				name:  "budget",
				field: func(c *Config, i int) any { return &c.Types[i].Budget },
				min:   int64(time.Millisecond),
				max:   int64(time.Minute),
				doc:   "Timeout per strategy call. A call that times out yields no decision. Range: 1ms to 1m.",
			},
			{
				name:  "memory",
				field: func(c *Config, i int) any { return &c.Types[i].Memory },
				min:   int64(64 * KiB),
				max:   int64(64 * MiB),
				doc:   "Memory limit of the strategy, a multiple of 64KiB. Range: 64KiB to 64MiB.",
			},
			{name: "max_failures", field: func(c *Config, i int) any { return &c.Types[i].MaxFailures }, min: 1,
				max: 1000,
				doc: "Consecutive failures (trap, out of fuel, invalid decision) before a change of the last ten " +
					"minutes is rolled back. Later, the strategy stays active and has a finding. Range: 1 to 1000."},
			{name: "on_finding", field: func(c *Config, i int) any { return &c.Types[i].OnFinding },
				example: `"warn"`, standard: "`\"enforce\"`",
				doc: "What follows if a strategy does harm in its rehearsal or on the cluster: warn or enforce. " +
					"enforce also refuses the change, or rolls back one of the last ten minutes."},
			{name: "allow_findings", field: func(c *Config, i int) any { return &c.Types[i].AllowFindings },
				doc: "Names of findings that are intended, such as unused-node. They are not reported."},
			{
				name:  "moves_per_pass",
				field: func(c *Config, i int) any { return &c.Types[i].MovesPerPass },
				min:   0,
				max:   1_000_000,
				doc: "Maximum concurrent moves, followed by a cooldown. 0 adapts to how long moves take. A node " +
					"that drains or shuts down hands off up to 1024 at once regardless. Range: 0 to 1_000_000.",
			},
			{
				name:     "persistence",
				field:    func(c *Config, i int) any { return &c.Types[i].Persistence },
				sample:   `"embedded"`,
				standard: "`\"embedded\"`",
				oneOf:    []string{string(PersistMemory), string(PersistEmbedded), string(PersistPostgres)},
				doc: "Where durable entities store their state: embedded (in data_dir, and replicated to other " +
					"nodes), postgres, or memory (lost on a move or restart). Must match on all nodes. Kinds " +
					"that are not durable ignore it.",
			},
			{
				name:     "standby",
				field:    func(c *Config, i int) any { return &c.Types[i].Standby },
				min:      0,
				max:      2,
				example:  "2",
				standard: "`2`, as far as there are hosts",
				doc: "Replicas per shard besides the owner. One of them takes over if the owner fails. Requires " +
					"embedded persistence. If unset, it is 0 on one host, 1 on two, and 2 from three on, and does " +
					"not fall when hosts fail. With 0, a lost disk loses its shards. Range: 0 to 2.",
			},
			{
				name:     "min_replicas",
				field:    func(c *Config, i int) any { return &c.Types[i].MinReplicas },
				min:      0,
				max:      3,
				example:  "2",
				standard: "`2` if there is a standby, else `1`",
				doc: "Disks that must have a write before it is acknowledged, up to standby + 1. With 2 and only " +
					"two hosts, writes wait while either is down. " + clusterWide +
					" Range: 0 to 3; 0 means the default.",
			},
			{name: "role", field: func(c *Config, i int) any { return &c.Types[i].Role },
				doc: "Role required to host the type. Empty allows any node."},
			{name: "require", field: func(c *Config, i int) any { return &c.Types[i].Require },
				doc: "Selector over tags, zone and name that every owner and standby must match, such as region=eu. " +
					clusterWide},
			{name: "prefer", field: func(c *Config, i int) any { return &c.Types[i].Prefer },
				doc: "Selectors for the owner, best first: it matches the first one that a healthy host matches. " +
					clusterWide},
			{name: "colocate_with", field: func(c *Config, i int) any { return &c.Types[i].ColocateWith },
				doc: "Another type of this file, whose shards this type's shards follow, so that entities with the " +
					"same shard key share a node. " + clusterWide},
			{
				name:  "history",
				field: func(c *Config, i int) any { return &c.Types[i].History },
				min:   0,
				max:   int64(365 * day),
				doc: "How long durable entities keep the states that they replace, for drover entity revert. 0s " +
					"keeps none. Set it on all nodes. Range: 0s to 8760h.",
			},
			{
				name:  "idle_timeout",
				field: func(c *Config, i int) any { return &c.Types[i].IdleTimeout },
				min:   0,
				max:   int64(365 * day),
				doc: "Idle time before an entity is passivated; a non-durable one loses its state. 0s uses the " +
					"kind's default (10 minutes for built-in kinds). Range: 0s to 8760h.",
			},
			{
				name:  "shard_idle_timeout",
				field: func(c *Config, i int) any { return &c.Types[i].ShardIdleTimeout },
				min:   0,
				max:   int64(365 * day),
				doc: "Time before a shard without live entities closes its storage. Reopening it for the next " +
					"message costs one write. 0s keeps it open. Range: 0s to 8760h.",
			},
			{
				name:  "max_entities",
				field: func(c *Config, i int) any { return &c.Types[i].MaxEntities },
				min:   0,
				max:   1_000_000_000,
				doc: "Maximum live entities per node. The least recently used are passivated; non-durable ones " +
					"lose their state. 0 uses the kind's default (20000 for proxy, unlimited for other built-in " +
					"kinds). Memory pressure " +
					"also passivates durable entities. Range: 0 to 1_000_000_000.",
			},
			{
				name:  "remember",
				field: func(c *Config, i int) any { return &c.Types[i].Remember },
				doc: "Loads persisted entities when their shard starts, without waiting for a message: a few " +
					"thousand per second, up to max_entities or the memory limit.",
			},
		}, typeBackupKeys, serviceKeys, proxyKeys, workerKeys, loadKeys, []key{
			{
				name:   "config",
				field:  func(c *Config, i int) any { return &c.Types[i].Config },
				sample: "threshold = 1",
				doc: "Settings passed to the strategy. For leastshard, a higher threshold and a low max_moves " +
					"reduce churn: try 3 and 10 for 100 shards with frequent membership changes. Keep both low for " +
					"a few large shards.",
			},
			{name: "indexes", field: func(c *Config, i int) any { return &c.Types[i].Indexes },
				example: "[type.indexes]\n# " + `status = { by = ["status", "-placedAt"], show = ["total"] }`,
				doc:     "Indexes, by name; see docs/services/indexes.md. " + clusterWide},
			{name: "feeds", field: func(c *Config, i int) any { return &c.Types[i].Feeds },
				example: "[type.feeds]\n# " + `sql = "toSql"`,
				doc: "Feeds, by name, each with the effect that receives the changes; see docs/services/feeds.md. " +
					clusterWide},
		}),
	},
	{
		name: "router", list: true,
		doc: "A router distributes messages over the routees registered under a path; repeat the table for each. " +
			"See docs/entities/routers.md. Try the sample: drover router ask echo '{\"hello\":\"world\"}'.",
		count: func(c *Config) int { return len(c.Routers) },
		add:   func(c *Config) { c.Routers = append(c.Routers, DefaultRouter()) },
		clear: func(c *Config) { c.Routers = nil },
		keys: []key{
			{name: "name", field: func(c *Config, i int) any { return &c.Routers[i].Name }, sample: `"echo"`,
				doc: "Unique name for HTTP and the CLI: up to 64 letters, digits, '-' and '_'. Required."},
			{name: "path", field: func(c *Config, i int) any { return &c.Routers[i].Path }, sample: `"/user/echo"`,
				doc: "Path of its routees, registered by [[routee]] or a Go program. Required."},
			{name: "role", field: func(c *Config, i int) any { return &c.Routers[i].Role },
				doc: "Role required to receive messages. Empty allows any node. Every eligible node needs a " +
					"routee under the path."},
			{name: "strategy", field: func(c *Config, i int) any { return &c.Routers[i].Strategy },
				oneOf: routerStrategies,
				doc:   "Routing strategy: round-robin, random, consistent-hashing, smallest-mailbox or broadcast."},
			{name: "key", field: func(c *Config, i int) any { return &c.Routers[i].Key },
				doc: "JSON field of the message to hash. Only for consistent-hashing."},
			{name: "access", field: func(c *Config, i int) any { return &c.Routers[i].Access },
				oneOf: []string{"", "admin", AccessClient}, example: `"client"`,
				doc: "With client, any client token without a scope may send through the router. Otherwise only the " +
					"admin token may."},
			{
				name:  "mailbox_depth_refresh",
				field: func(c *Config, i int) any { return &c.Routers[i].DepthRefresh },
				min:   int64(20 * time.Millisecond),
				max:   int64(time.Hour),
				doc:   "How often smallest-mailbox polls mailbox depths. Range: 20ms to 1h.",
			},
			{
				name:  "mailbox_depth_stale_after",
				field: func(c *Config, i int) any { return &c.Routers[i].DepthStale },
				min:   0,
				max:   int64(time.Hour),
				doc: "Nodes whose reported depth is older than this are skipped. Must be at least " +
					"mailbox_depth_refresh, or 0s for never. Range: 0s to 1h.",
			},
		},
	},
	{
		name: "routee", list: true,
		doc: "A routee handles the messages routed to a path on this node; repeat the table for each. Override " +
			"its keys by path: --set 'routee.\"/user/echo\".workers=4'. Go programs can register their own; see " +
			"docs/entities/routers.md.",
		count: func(c *Config) int { return len(c.Routees) },
		add:   func(c *Config) { c.Routees = append(c.Routees, DefaultRoutee()) },
		clear: func(c *Config) { c.Routees = nil },
		keys: []key{
			{name: "path", field: func(c *Config, i int) any { return &c.Routees[i].Path }, sample: `"/user/echo"`,
				doc: "Path to register, unique on the node, up to 255 bytes. Required."},
			{
				name:  "handler",
				field: func(c *Config, i int) any { return &c.Routees[i].Handler },
				oneOf: []string{string(RouteeEcho), string(RouteeHTTP)},
				doc:   "How messages are handled: echo replies with the message; http posts it to url.",
			},
			{name: "url", field: func(c *Config, i int) any { return &c.Routees[i].URL },
				doc: "Your local service, such as http://127.0.0.1:9000/work. The http handler posts each message " +
					"as JSON and returns the JSON response. A status other than 2xx is an error."},
			{name: "workers", field: func(c *Config, i int) any { return &c.Routees[i].Workers }, min: 1, max: 10_000,
				doc: "Messages handled concurrently. 1 preserves their order. Range: 1 to 10000."},
			{
				name:  "mailbox_size",
				field: func(c *Config, i int) any { return &c.Routees[i].MailboxSize },
				min:   1,
				max:   1_000_000,
				doc: "Maximum queued messages. Further asks fail, and tells become dead letters. Range: 1 to " +
					"1_000_000.",
			},
		},
	},
	{
		name: "log",
		doc:  "Logging to stderr.",
		keys: []key{
			{name: "level", field: func(c *Config, _ int) any { return &c.Log.Level },
				oneOf: []string{string(LevelDebug), string(LevelInfo), string(LevelWarn), string(LevelError)},
				doc:   "Minimum level: debug, info, warn or error."},
			{
				name:  "format",
				field: func(c *Config, _ int) any { return &c.Log.Format },
				oneOf: []string{string(FormatText), string(FormatJSON)},
				doc:   "Output format: text or json.",
			},
			{name: "audit_file", field: func(c *Config, _ int) any { return &c.Log.AuditFile },
				doc: "File to which audit records are appended, as JSON Lines. If empty, they go to the log, " +
					"at any level."},
		},
	},
	telemetryTable,
	backupTable,
}
