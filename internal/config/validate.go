package config

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/base/tomldoc"
	"github.com/droverhq/drover/internal/base/trust"
	harm "github.com/droverhq/drover/internal/protocol/finding"
)

// finding is something wrong with the value at a path ("type[0].fuel").
type finding struct {
	path    string
	message string
	foreign bool // only this program cannot do it: it lacks an entity that another one may have
}

// Validate checks a configuration that was made in Go. Each error names key and value. entities are the names that a
// type's entity may have; nil leaves entities unchecked.
func (c *Config) Validate(entities []string) error {
	var errs Errors
	for _, f := range Resolve(c, entities).validate(entities) {
		errs = append(errs, &Error{Key: c.pretty(f.path), Message: f.message})
	}
	return errs.orNil()
}

// checks collects findings.
type checks struct {
	c        *Config
	findings []finding
}

func (k *checks) add(path, format string, args ...any) {
	k.findings = append(k.findings, finding{path: path, message: fmt.Sprintf(format, args...)})
}

func (c *Config) validate(entities []string) []finding {
	k := &checks{c: c}
	k.table()
	k.top()
	k.shutdown()
	k.addresses()
	k.security()
	k.leases()
	k.telemetry()
	k.backup()
	for i := range c.Types {
		k.sharded(i, entities)
		k.service(i, entities)
		k.proxy(i, entities)
		k.load(i, entities)
		k.workers(i, entities)
	}
	for i := range c.Routers {
		k.router(i)
	}
	for i := range c.Routees {
		k.routee(i)
	}
	return k.findings
}

// table checks what the key table says: bounds and enumerations.
func (k *checks) table() {
	for _, t := range tables {
		if !t.list {
			for _, key := range t.keys {
				k.key(key, strings.Trim(t.name+"."+key.name, "."), key.field(k.c, 0))
			}
			continue
		}
		for i := range t.count(k.c) {
			path := tomldoc.Index(t.name, i)
			for _, key := range t.keys {
				if !key.ofService() && !key.ofProxy() && !key.ofWorkers() && !k.c.isUnset(key, i) {
					k.key(key, path+"."+key.name, key.field(k.c, i))
				}
			}
		}
	}
}

func (k *checks) key(key key, path string, field any) {
	n, isNumber := number(field)
	bounded := isNumber && key.max != 0 && (n != 0 || !key.orZero)
	if bounded && (n < key.min || n > key.max) {
		k.add(path, "%s is out of range (want %s)", formatField(field), bounds(field, key.min, key.max))
		return
	}
	if s, ok := text(field); ok && key.oneOf != nil && !slices.Contains(key.oneOf, s) {
		k.add(path, "%s is none of %s%s", tomldoc.QuoteText(s), strings.Join(key.oneOf, ", "),
			tomldoc.DidYouMean(s, key.oneOf))
	}
}

// bounds writes a range in the field's own unit.
func bounds(field any, low, high int64) string {
	format := tomldoc.FormatInt
	switch field.(type) {
	case *time.Duration:
		format = func(n int64) string { return formatDuration(time.Duration(n)) }
	case *Bytes:
		format = func(n int64) string { return Bytes(n).String() }
	case *Rate:
		format = func(n int64) string { return Rate(n).String() }
	}
	return format(low) + " to " + format(high)
}

// nameProblem says why a text is no name: letters, digits, '-' and '_' (and '.' if dots), a letter or digit first.
func nameProblem(s string, most int, dots bool) string {
	allowed := "letters, digits, '-' and '_'"
	if dots {
		allowed = "letters, digits, '.', '-' and '_'"
	}
	if s == "" {
		return "must not be empty"
	}
	if len(s) > most {
		return fmt.Sprintf("%s is %d bytes long (at most %d)", tomldoc.QuoteText(printable(s)), len(s), most)
	}
	for i, r := range s {
		word := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9'
		switch {
		case word, i > 0 && (r == '-' || r == '_'), i > 0 && dots && r == '.':
		case i == 0 && (tomldoc.IsBare(r) || r == '.'):
			return fmt.Sprintf("%s must begin with a letter or digit", tomldoc.QuoteText(s))
		default:
			return fmt.Sprintf("%s holds %q (want %s)", tomldoc.QuoteText(s), r, allowed)
		}
	}
	return ""
}

// labelProblem says why a text is no label for people: one line, not too long.
func labelProblem(s string, most int) string {
	if len(s) > most {
		return fmt.Sprintf("%d bytes long (at most %d)", len(s), most)
	}
	if !utf8.ValidString(s) || strings.ContainsFunc(s, unicode.IsControl) {
		return tomldoc.QuoteText(s) + " holds control characters"
	}
	return ""
}

func (k *checks) top() {
	c := k.c
	if message := labelProblem(c.Cluster, 128); c.Cluster == "" || message != "" {
		k.add("cluster", "%s", orElse(message, "must not be empty"))
	}
	if message := nameProblem(c.Name, 128, true); message != "" {
		k.add("name", "%s", message)
	}
	if message := labelProblem(c.Zone, 128); message != "" {
		k.add("zone", "%s", message)
	}
	if c.DataDir == "" || strings.ContainsRune(c.DataDir, 0) {
		k.add("data_dir", "must name a directory")
	}
	if strings.ContainsAny(c.DataDir, "\b\t\n\f\r\x1b") { // "C:\temp\new" is good TOML
		k.add("data_dir", "holds control characters (%s)", tomldoc.BackslashHint)
	}
	for i, role := range c.Roles {
		if message := nameProblem(role, 64, false); message != "" {
			k.add(tomldoc.Index("roles", i), "%s", message)
		} else if slices.Index(c.Roles, role) < i {
			k.add(tomldoc.Index("roles", i), "%s is there twice", tomldoc.QuoteText(role))
		}
	}
	for _, tag := range sortedKeys(c.Tags) {
		if message := tagNameProblem(tag); message != "" {
			k.add(tomldoc.Join("tags", tag), "the name of a tag: %s", message)
		}
		if message := labelProblem(c.Tags[tag], TagLimit); message != "" {
			k.add(tomldoc.Join("tags", tag), "%s", message)
		}
	}
	if _, err := selector.Parse(c.Raft.Voters); err != nil {
		k.add("raft.voters", "%v", err)
	}
	if message := c.tagProblem(); message != "" {
		k.add("tags", "%s", message)
	}
}

// address is a parsed host and port.
type address struct {
	host     string
	port     int
	loopback bool
	all      bool // 0.0.0.0 or [::]
}

// parseBind reads an address to listen on.
func parseBind(s string) (address, string) {
	a, message := parseAddress(s)
	if message != "" {
		return a, message
	}
	if a.host == "" {
		return a, tomldoc.QuoteText(s) +
			" names no address to listen on (127.0.0.1 for this host alone, 0.0.0.0 for all)"
	}
	if _, err := netip.ParseAddr(a.host); err != nil && a.host != "localhost" {
		return a, tomldoc.QuoteText(s) + " is a name (want an IP address or localhost, and a port)"
	}
	return a, ""
}

// parsePeer reads an address to be reached at.
func parsePeer(s string) (address, string) {
	a, message := parseAddress(s)
	switch {
	case message != "":
		return a, message
	case a.host == "" || a.all:
		return a, tomldoc.QuoteText(s) + " is not an address that other nodes can reach"
	case a.port == 0:
		return a, tomldoc.QuoteText(s) + " has port 0 (want 1 to 65535)"
	}
	return a, ""
}

// parseAdvertised reads an address that others are told; its port may be missing.
func parseAdvertised(s string) (address, string) {
	full := s
	if _, _, err := net.SplitHostPort(s); err != nil {
		host := strings.TrimSuffix(strings.TrimPrefix(s, "["), "]")
		if digits.MatchString(host) {
			return address{}, tomldoc.QuoteText(s) + " names no host (want host:port, or a host alone)"
		}
		full = net.JoinHostPort(host, "1")
	}
	a, message := parsePeer(full)
	if message != "" {
		return a, strings.Replace(message, tomldoc.QuoteText(full), tomldoc.QuoteText(s), 1)
	}
	ip, err := netip.ParseAddr(a.host)
	if err == nil && (ip.IsMulticast() || ip.Zone() != "" || ip == netip.AddrFrom4([4]byte{255, 255, 255, 255})) {
		return a, tomldoc.QuoteText(s) + " is not an address that other nodes can reach"
	}
	return a, ""
}

var (
	hostName = regexp.MustCompile(`^[A-Za-z0-9_]([A-Za-z0-9_.-]*[A-Za-z0-9_.])?$`)
	nearlyIP = regexp.MustCompile(`\.[0-9]+\.?$`) // no name ends so, a mistyped IP address does
	digits   = regexp.MustCompile(`^[0-9]*$`)
)

func parseAddress(s string) (address, string) {
	host, port, err := net.SplitHostPort(s)
	if err != nil {
		return address{}, tomldoc.QuoteText(s) + ` is not host:port (such as "127.0.0.1:7946" or "[::1]:7946")`
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return address{}, fmt.Sprintf("%s has port %s (want 0 to 65535)", tomldoc.QuoteText(s), tomldoc.QuoteText(port))
	}
	a := address{host: host, port: int(n), loopback: host == "localhost"}
	ip, err := netip.ParseAddr(host)
	switch {
	case err == nil:
		a.loopback, a.all = ip.Unmap().IsLoopback(), ip.Unmap().IsUnspecified()
	case host != "" && (!hostName.MatchString(host) || len(host) > 253 || nearlyIP.MatchString(host)):
		return address{}, tomldoc.QuoteText(s) + " has no valid host"
	}
	return a, ""
}

func (k *checks) addresses() {
	c := k.c
	listeners := []struct {
		path, bind, advertisePath, advertise string
		needIP                               bool
	}{
		{"gossip.bind", c.Gossip.Bind, "gossip.advertise", c.Gossip.Advertise, true},
		{"transport.bind", c.Transport.Bind, "transport.advertise", c.Transport.Advertise, false},
		{"http.address", c.HTTP.Address, "http.advertise", c.HTTP.Advertise, false},
	}
	taken := map[int]int{} // port → listener
	for i, l := range listeners {
		a, message := parseBind(l.bind)
		if message != "" {
			k.add(l.path, "%s", message)
			continue
		}
		if other, ok := taken[a.port]; ok && a.port != 0 {
			b, _ := parseBind(listeners[other].bind)
			if a.host == b.host || a.all || b.all {
				k.add(l.path, "%s has the port of %s = %s: each needs its own", tomldoc.QuoteText(l.bind),
					listeners[other].path, tomldoc.QuoteText(listeners[other].bind))
			}
		} else {
			taken[a.port] = i
		}
		if l.advertise == "" {
			continue
		}
		peer, message := parseAdvertised(l.advertise)
		if message == "" && l.needIP {
			if _, err := netip.ParseAddr(peer.host); err != nil {
				message = tomldoc.QuoteText(l.advertise) + " is a name (gossip needs an IP address)"
			}
		}
		if message != "" {
			k.add(l.advertisePath, "%s", message)
		}
	}
	for i, join := range c.Gossip.Join {
		if _, message := parsePeer(join); message != "" {
			k.add(tomldoc.Index("gossip.join", i), "%s", message)
		}
	}
}

// security checks keys, tokens and the loopback rule.
func (k *checks) security() {
	c := k.c
	k.secrets()
	files := map[string]string{"tls.ca": c.TLS.CA, "tls.cert": c.TLS.Cert, "tls.key": c.TLS.Key}
	if set := len(files) - count(files, ""); set != 0 && set != len(files) {
		for _, path := range sortedKeys(files) {
			if files[path] == "" {
				k.add(path, "not set, and others of [tls] are: set ca, cert and key, or none")
			}
		}
	}
	k.https(c.HTTP)
	k.beyondLoopback("gossip", c.Gossip.Bind, c.Gossip.Advertise, false)
	k.beyondLoopback("transport", c.Transport.Bind, c.Transport.Advertise, true)
	if !c.HTTP.HasTokens() && !c.HTTP.InsecureBind {
		if a, message := parseBind(c.HTTP.Address); message == "" && !a.loopback {
			k.add("http.address", "%s is not loopback and no token is set: set http.tokens.admin, or "+
				"http.insecure_bind = "+
				"true to do without", tomldoc.QuoteText(c.HTTP.Address))
		}
	}
}

// beyondLoopback checks where a listener of nodes may be reached. Whatever forwards from an advertised address comes
// from loopback, where everybody is believed: so it is judged as if it were bound.
func (k *checks) beyondLoopback(name, bind, advertise string, needsKey bool) {
	path, text := name+".bind", bind
	at, message := parseBind(bind)
	if message == "" && at.loopback && advertise != "" {
		path, text = name+".advertise", advertise
		at, message = parseAdvertised(advertise)
	}
	switch c := k.c; {
	case message != "" || at.loopback:
	case c.TLS.Enabled():
		if name == "gossip" && !c.Gossip.Encrypted() && !c.Transport.InsecureBind {
			k.add(path, "%s is not loopback, and [tls] does not protect gossip: set gossip.keys on all nodes while "+
				"they are stopped, or transport.insecure_bind = true to do without", tomldoc.QuoteText(text))
		}
	case !c.Transport.InsecureBind:
		k.add(path, "%s is not loopback and [tls] is not set: set tls.ca, tls.cert and tls.key, "+
			"or transport.insecure_bind = true to do without", tomldoc.QuoteText(text))
	case needsKey && !c.Gossip.Encrypted():
		k.add(path, "%s is not loopback, and there is neither [tls] nor a gossip key: set gossip.keys, "+
			"else whoever reaches this node could take part in the cluster", tomldoc.QuoteText(text))
	}
}

// leases checks the times that depend on each other.
func (k *checks) leases() {
	c := k.c
	if ttl, beat := c.Sharding.LeaseTTL, c.Raft.HeartbeatTimeout; ttl <= beat {
		k.add("sharding.lease_ttl", "%s must be longer than raft.heartbeat_timeout = %s: leases would expire "+
			"before a new leader can be elected",
			tomldoc.QuoteText(formatDuration(ttl)), tomldoc.QuoteText(formatDuration(beat)))
	}
}

// lowerDigests writes digests as Drover does everywhere else. Tools on Windows print theirs in capitals.
func (c *Config) lowerDigests() {
	for i := range c.Types {
		for _, text := range []*string{&c.Types[i].Digest, &c.Types[i].Strategy, &c.Types[i].Service.Module} {
			if lower := strings.ToLower(*text); digest.MatchString(lower) {
				*text = lower
			}
		}
	}
}

var digest = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

const maxKeySeparator = 8

func (k *checks) sharded(i int, entities []string) {
	t := &k.c.Types[i]
	path := tomldoc.Index("type", i)
	if message := nameProblem(t.Name, 64, false); message != "" {
		k.add(path+".name", "%s", message)
	} else if j := slices.IndexFunc(k.c.Types,
		func(o Type) bool { return envName([]string{o.Name}) == envName([]string{t.Name}) }); j < i {
		k.add(path+".name", "%s is taken by another [[type]]: %s (capitals, '-' and '_' do not distinguish "+
			"names)", tomldoc.QuoteText(t.Name), tomldoc.QuoteText(k.c.Types[j].Name))
	}
	if entities != nil {
		entities := slices.Clone(entities)
		for _, name := range []string{entityHTTP, entityWasm, EntityProxy, EntityWorker} {
			if !slices.Contains(entities, name) {
				entities = append(entities, name)
			}
		}
		switch {
		case slices.Contains(entities, t.Entity):
		case t.Entity == "":
			k.add(path+".entity", "not set (one of %s)", strings.Join(entities, ", "))
		default:
			k.add(path+".entity", "%s runs only if your own program hosts it; this one "+
				"has %s%s", tomldoc.QuoteText(t.Entity), strings.Join(entities, ", "),
				tomldoc.DidYouMean(t.Entity, entities))
			k.findings[len(k.findings)-1].foreign = true
		}
	}
	if t.Persistence == PersistPostgres && k.c.Postgres.URL == "" {
		k.add(path+".persistence", `"postgres" needs a database: set postgres.url`)
	}
	CheckReplicas(path, t, k.add)
	if message := strategyProblem(t.Strategy); message != "" {
		k.add(path+".strategy", "%s", message)
	}
	k.trusted(path, t)
	if t.Memory%(64*KiB) != 0 {
		k.add(path+".memory", "%s is no multiple of 64KiB", tomldoc.QuoteText(t.Memory.String()))
	}
	if t.Role != "" {
		if message := nameProblem(t.Role, 64, false); message != "" {
			k.add(path+".role", "%s", message)
		}
	}
	if s := t.KeySeparator; len(s) > maxKeySeparator || !utf8.ValidString(s) ||
		strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) {
		k.add(path+".key_separator", `%s is not a separator (want up to %d bytes of printable text, such as ":")`,
			tomldoc.QuoteText(s), maxKeySeparator)
	}
	if _, err := selector.ParsePrefer(t.Prefer); err != nil {
		k.add(path+".prefer", "%v", err)
	}
	if message := k.c.colocationProblem(t); message != "" {
		k.add(path+".colocate_with", "%s", message)
	}
	k.projections(t, path)
	if depth(t.Config) > maxConfigDepth {
		k.add(path+".config", "nested more than %d deep", maxConfigDepth)
	} else if f := foreign(t.Config, path+".config"); f != nil {
		k.findings = append(k.findings, *f)
	}
}

// trusted checks what the type demands of its modules.
func (k *checks) trusted(path string, t *Type) {
	switch {
	case t.Digest == "":
	case !digest.MatchString(t.Digest):
		k.add(path+".digest", "%s is not a digest (want sha256: and 64 hexadecimal "+
			"digits)", tomldoc.QuoteText(t.Digest))
	case strings.HasPrefix(t.Strategy, "sha256:") && t.Strategy != t.Digest:
		k.add(path+".digest", "pins another module than strategy names, %s", tomldoc.QuoteText(t.Strategy))
	}
	if !slices.Contains([]string{"", "warn", "enforce"}, t.OnFinding) {
		k.add(path+".on_finding", "%s is none of warn, enforce", tomldoc.QuoteText(t.OnFinding))
	}
	for i, name := range t.AllowFindings {
		if _, err := harm.Parse(name); err != nil {
			k.add(tomldoc.Index(path+".allow_findings", i), "%v", err)
		}
	}
	for i, text := range t.SigningKeys {
		if _, err := trust.ParseKey(text); err != nil { // not shown: a private key may stand there
			k.add(tomldoc.Index(path+".signing_keys", i), "%v", err)
		} else if slices.Index(t.SigningKeys, text) < i {
			k.add(tomldoc.Index(path+".signing_keys", i), "is there twice")
		}
	}
}

// maxConfigDepth keeps [type.config] inside what CBOR decoders on the way to the strategy accept.
const maxConfigDepth = 16

func depth(v any) int {
	deepest := 0
	switch v := v.(type) {
	case map[string]any:
		for _, e := range v {
			deepest = max(deepest, depth(e))
		}
	case []any:
		for _, e := range v {
			deepest = max(deepest, depth(e))
		}
	default:
		return 0
	}
	return deepest + 1
}

func strategyProblem(s string) string {
	if name, ok := strings.CutPrefix(s, "builtin:"); ok {
		if slices.Contains(Builtins, name) {
			return ""
		}
		return fmt.Sprintf("%s is not a built-in strategy; choose from builtin:%s%s", tomldoc.QuoteText(s),
			strings.Join(Builtins, ", builtin:"), tomldoc.DidYouMean(name, Builtins))
	}
	if strings.HasPrefix(s, "sha256:") {
		if digest.MatchString(s) {
			return ""
		}
		return tomldoc.QuoteText(s) + " is not a digest (want sha256: and 64 hexadecimal digits)"
	}
	switch {
	case s == "":
		return `not set (want "builtin:leastshard", the path of a .wasm, or "sha256:…")`
	case slices.Contains(Builtins, s):
		return fmt.Sprintf("%s is read as a path (did you mean %q?)", tomldoc.QuoteText(s), "builtin:"+s)
	case strings.ContainsRune(s, 0):
		return tomldoc.QuoteText(s) + " is no path"
	case !strings.HasSuffix(s, ".wasm"):
		return tomldoc.QuoteText(s) + ` is not a .wasm file (want its path, "builtin:leastshard" or "sha256:…")`
	}
	return ""
}

// oddities are legal and worth a word.
func (c *Config) oddities() []string {
	var out []string
	open := false
	for _, bind := range []string{c.Gossip.Bind, c.Transport.Bind} {
		a, message := parseBind(bind)
		open = open || message == "" && !a.loopback
	}
	if open && !c.Gossip.Encrypted() {
		out = append(out, "gossip leaves this host and gossip.keys is empty: anybody who "+
			"reaches "+c.Gossip.Bind+" can read and forge membership")
	}
	if open && !c.TLS.Enabled() {
		out = append(out, "transport.insecure_bind is true and [tls] is not set: anybody on the way can read messages "+
			"between nodes")
	}
	if a, message := parseBind(c.HTTP.Address); message == "" && !a.loopback && !c.HTTP.HasTokens() {
		out = append(out, "http.insecure_bind is true and no token is set: anybody who "+
			"reaches "+c.HTTP.Address+" can do anything")
	}
	if c.Sharding.LeaseTTL < 3*c.Raft.HeartbeatTimeout {
		out = append(out, "sharding.lease_ttl is less than three times raft.heartbeat_timeout: every election may "+
			"suspend shards")
	}
	if c.Raft.BootstrapExpect > 1 && len(c.Gossip.Join) == 0 {
		out = append(out, c.unfound())
	}
	return slices.Concat(out, c.insecureServices(), c.strayRoutees(), c.weakerRequires())
}

func orElse(s, other string) string {
	if s == "" {
		return other
	}
	return s
}

func count(m map[string]string, value string) int {
	n := 0
	for _, v := range m {
		if v == value {
			n++
		}
	}
	return n
}

func sortedKeys[V any](m map[string]V) []string {
	keys := make([]string, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	sort.Strings(keys)
	return keys
}

// CheckReplicas reports the keys of a type that do not fit its number of standbys.
func CheckReplicas(path string, t *Type, report func(key, format string, args ...any)) {
	if t.Standby > 0 && t.Persistence != PersistEmbedded {
		report(path+".standby", `only state in data_dir has standbys: set persistence = "embedded", or standby = 0`)
	}
	if t.MinReplicas > t.mostStandbys()+1 {
		report(path+".min_replicas", "%d needs as many replicas: set standby = %d or more, or lower min_replicas",
			t.MinReplicas, t.MinReplicas-1)
	}
	required, err := selector.ParseRequire(t.Require)
	if err != nil {
		report(path+".require", "%v", err)
	} else if least, of := required.Count(); least > t.mostStandbys() {
		report(path+".require", "atleast %d needs standby = %[1]d or more: to restrict all replicas, write %q without "+
			"atleast", least, of)
	}
}
