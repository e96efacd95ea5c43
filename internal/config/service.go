package config

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/base/tomldoc"
)

// The values of entity whose code is a service, unless the program has a kind of that name.
const (
	entityHTTP = "http"
	entityWasm = "wasm"
)

// Service is [type.service]: how a node calls the code of a type whose entity is "http" or "wasm".
type Service struct {
	Module        string // a path or a digest
	SecretFile    string
	Allow         []string // origins
	CA            string
	Insecure      bool
	Timeout       time.Duration
	EffectTimeout time.Duration
	Calls         int
	Effects       int
	RetryFor      time.Duration
	Fuel          int64
	Budget        time.Duration
	Memory        Bytes
}

func defaultService() Service {
	return Service{
		Timeout:       5 * time.Second,
		EffectTimeout: time.Minute,
		Calls:         4,
		Effects:       64,
		RetryFor:      time.Hour,
		Fuel:          200_000_000,
		Budget:        250 * time.Millisecond,
		Memory:        32 * MiB,
	}
}

// ModulePath returns the path of a service's module; false if there is none, or it is named by its digest.
func ModulePath(s Service) (string, bool) {
	return s.Module, s.Module != "" && !strings.HasPrefix(s.Module, "sha256:")
}

// serviceKeys are part of the keys of [[type]]. The sample file has them as comments, because TOML does not allow a
// [type.service] header after dotted keys of that table.
var serviceKeys = []key{
	{name: "service.module", field: func(c *Config, i int) any { return &c.Types[i].Service.Module },
		example: `"cart.wasm"`,
		doc: "The code of entity = \"wasm\": a .wasm file, or the sha256:... digest of a module in the cluster. This " +
			"and the other service keys apply only to http and wasm, and may be written under [type.service]."},
	{name: "service.secret_file", field: func(c *Config, i int) any { return &c.Types[i].Service.SecretFile },
		example: `"cart.secret"`,
		doc: "File with up to 8 secrets, one a line. Each signs every call to url. Changes apply within a second. " +
			"Required unless url is loopback or service.insecure is set."},
	{name: "service.allow", field: func(c *Config, i int) any { return &c.Types[i].Service.Allow },
		example: `["http://127.0.0.1:9001"]`,
		doc:     "Origins (scheme://host:port) that a swap or a shadow may name, besides that of url."},
	{name: "service.ca", field: func(c *Config, i int) any { return &c.Types[i].Service.CA },
		example: `"cart-ca.pem"`,
		doc:     "PEM file of the CAs that verify an https service. Empty uses the system's."},
	{name: "service.insecure", field: func(c *Config, i int) any { return &c.Types[i].Service.Insecure },
		example: "false",
		doc:     "Allows plain HTTP and unsigned calls to a non-loopback service. Certificates are still verified."},
	{name: "service.timeout", field: func(c *Config, i int) any { return &c.Types[i].Service.Timeout },
		example: `"5s"`, min: int64(10 * time.Millisecond), max: int64(5 * time.Minute),
		doc: "Timeout per call with turns. Range: 10ms to 5m."},
	{name: "service.effect_timeout", field: func(c *Config, i int) any { return &c.Types[i].Service.EffectTimeout },
		example: `"1m"`, min: int64(10 * time.Millisecond), max: int64(time.Hour),
		doc: "Timeout per attempt at an effect. Range: 10ms to 1h."},
	{name: "service.calls", field: func(c *Config, i int) any { return &c.Types[i].Service.Calls },
		example: "4", min: 1, max: 256,
		doc: "Maximum concurrent calls with turns, per node. Turns that wait are sent together. Range: 1 to 256."},
	{name: "service.effects", field: func(c *Config, i int) any { return &c.Types[i].Service.Effects },
		example: "64", min: 1, max: 10_000,
		doc: "Maximum concurrent effects, per node. Range: 1 to 10000."},
	{name: "service.retry_for", field: func(c *Config, i int) any { return &c.Types[i].Service.RetryFor },
		example: `"1h"`, min: int64(time.Second), max: int64(365 * day),
		doc: "How long an entity remembers an idempotency key and its answer. Range: 1s to 8760h."},
	{name: "service.fuel", field: func(c *Config, i int) any { return &c.Types[i].Service.Fuel },
		example: "200_000_000", min: 10_000, max: 1_000_000_000_000,
		doc: "Fuel limit per call of a module. Range: 10000 to 1_000_000_000_000."},
	{name: "service.budget", field: func(c *Config, i int) any { return &c.Types[i].Service.Budget },
		example: `"250ms"`, min: int64(time.Millisecond), max: int64(time.Minute),
		doc: "Timeout per call of a module. Range: 1ms to 1m."},
	{name: "service.memory", field: func(c *Config, i int) any { return &c.Types[i].Service.Memory },
		example: `"32MiB"`, min: int64(64 * KiB), max: int64(64 * MiB),
		doc: "Memory limit per call of a module, a multiple of 64KiB. Range: 64KiB to 64MiB."},
}

func (k key) ofService() bool { return strings.HasPrefix(k.name, "service.") }

// omits reports whether a key means nothing to the element i of its table.
func (c *Config) omits(k key, i int) bool {
	return k.ofService() && !isService(c.Types[i].Entity, nil) || k.ofProxy() && !isProxy(c.Types[i].Entity, nil) ||
		k.ofWorkers() && !IsWorker(c.Types[i].Entity, nil) || c.isUnset(k, i)
}

// isService reports whether an entity is a service in a program that has these kinds.
func isService(entity string, kinds []string) bool {
	return (entity == entityHTTP || entity == entityWasm) && !slices.Contains(kinds, entity)
}

// service checks url and [type.service].
func (k *checks) service(i int, kinds []string) {
	t, path := &k.c.Types[i], tomldoc.Index("type", i)
	if !isService(t.Entity, kinds) {
		k.noService(i, kinds)
		return
	}
	s := &t.Service
	for _, key := range serviceKeys {
		k.key(key, path+"."+key.name, key.field(k.c, i))
	}
	if s.Memory%(64*KiB) != 0 {
		k.add(path+".service.memory", "%s is no multiple of 64KiB", tomldoc.QuoteText(s.Memory.String()))
	}
	switch _, isPath := ModulePath(*s); {
	case t.Entity == entityHTTP && s.Module != "":
		k.add(path+".service.module", `entity = "http" runs no module: set entity = "wasm", or leave it out`)
	case t.Entity == entityHTTP:
	case s.Module == "":
		k.add(path+".service.module", `not set (want the path of a .wasm, or "sha256:…")`)
	case isPath && !strings.HasSuffix(s.Module, ".wasm"), !isPath && !digest.MatchString(s.Module):
		k.add(path+".service.module", "%s is neither the path of a .wasm nor a digest (sha256: and 64 hexadecimal "+
			"digits)", tomldoc.QuoteText(s.Module))
	}
	if t.URL != "" {
		k.endpoint(path+".url", t.URL, s)
	} else if t.Entity == entityHTTP {
		k.add(path+".url", `not set (want the address of the service, such as "http://127.0.0.1:9000/")`)
	}
	for j, origin := range s.Allow {
		at := tomldoc.Index(path+".service.allow", j)
		if u, err := url.Parse(origin); err != nil || origin == "" || strings.Trim(u.RequestURI(), "/") != "" {
			k.add(at, `not an origin (want scheme, host and port only, such as "http://127.0.0.1:9001")`)
		} else {
			k.endpoint(at, origin, s)
		}
	}
}

// noService refuses the keys of a service on another kind.
func (k *checks) noService(i int, kinds []string) {
	t, path := &k.c.Types[i], tomldoc.Index("type", i)
	message := `applies only to entity = "http" or "wasm": leave it out`
	if isService(t.Entity, nil) {
		message = "does not apply, because this program has its own kind " + tomldoc.QuoteText(t.Entity) +
			": leave it out, or rename that kind"
	}
	if t.URL != "" && !isProxy(t.Entity, kinds) {
		k.add(path+".url", "%s", message)
	}
	k.unset(i, serviceKeys, message)
}

// unset refuses those of some keys that the type i sets. A Type written in Go may leave them zero.
func (k *checks) unset(i int, keys []key, message string) {
	path := tomldoc.Index("type", i)
	unset := &Config{Types: []Type{DefaultType(), {}}}
	for _, key := range keys {
		if f := key.field(k.c, i); !equal(f, key.field(unset, 0)) && !equal(f, key.field(unset, 1)) {
			k.add(path+"."+key.name, "%s", message)
		}
	}
}

// endpoint checks a URL that the node may call. It is not quoted, since it may hold a password.
func (k *checks) endpoint(path, text string, s *Service) {
	u, err := url.Parse(text)
	switch {
	case err == nil && u.User != nil:
		k.add(path, "has a user or password: remove it, and set service.secret_file")
	case urlProblem(text) != "" || u.Hostname() == "" || strings.Contains(u.RequestURI(), " "):
		k.add(path, `not a URL (want one such as "http://127.0.0.1:9000/")`)
	case s.Insecure || isLoopback(u.Hostname()):
	case u.Scheme != "https":
		k.add(path, "%s is not loopback: use https, or set service.insecure = true to allow plain HTTP", u.Host)
	case s.SecretFile == "":
		k.add(path, "%s is not loopback: set service.secret_file, or service.insecure = true to allow unsigned calls",
			u.Host)
	}
}

// insecureServices warns of the services for which service.insecure makes a difference.
func (c *Config) insecureServices() (warnings []string) {
	for _, t := range c.Types {
		u, err := url.Parse(t.URL)
		switch {
		case err != nil || t.URL == "" || isLoopback(u.Hostname()):
		case t.Entity == EntityProxy:
			warnings = append(warnings, "type."+t.Name+".url is not loopback: make sure that only this node reaches "+
				u.Host+", over a trusted network")
		case u.Scheme != "https":
			warnings = append(warnings, "type."+t.Name+".service.insecure is true and url is plain HTTP: anybody on "+
				"the way to "+u.Host+" can read and change the states of entities")
		case t.Service.SecretFile == "":
			warnings = append(warnings, "type."+t.Name+".service.insecure is true and no secret_file is set: anybody "+
				"who reaches "+u.Host+" can run its effects")
		}
	}
	return warnings
}

func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.Unmap().IsLoopback()
}

// servicePaths adds the files that the service of the type i names, by their keys.
func (c *Config) servicePaths(i int, paths map[string]*string) {
	s, path := &c.Types[i].Service, tomldoc.Index("type", i)+".service."
	paths[path+"secret_file"], paths[path+"ca"] = &s.SecretFile, &s.CA
	if _, ok := ModulePath(*s); ok {
		paths[path+"module"] = &s.Module
	}
}
