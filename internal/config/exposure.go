package config

import (
	"net/url"
	"regexp"
	"strings"

	"github.com/droverhq/drover/internal/base/tomldoc"
)

// InlineSecrets returns the keys for which a configuration file itself holds a secret, even if a flag or the
// environment overrides it. Load reports a file that cannot be read.
func InlineSecrets(file string) (keys []string) {
	l := &loader{config: Default(), file: file, set: map[string]string{}}
	if l.readFile(Options{File: file}) != nil {
		return nil
	}
	c := l.config
	for _, t := range tables {
		count := 1
		if t.list {
			count = t.count(c)
		}
		for i := range count {
			path := t.name
			if t.list {
				path = tomldoc.Index(path, i)
			}
			for _, k := range t.keys {
				if k.holdsSecret(c, i) {
					keys = append(keys, c.pretty(path+"."+k.name))
				}
			}
		}
	}
	return keys
}

func (k key) holdsSecret(c *Config, i int) bool {
	switch field := k.field(c, i); {
	case field == &c.Postgres.URL:
		parameters := c.Postgres.parameters()
		return parameters.Get("password") != "" || parameters.Get("sslpassword") != ""
	case secrets(field) > 0:
		return true
	default: // the query of a URL may be a credential
		address, ok := field.(*string)
		return ok && k.name == "url" && strings.Contains(*address, "?")
	}
}

// SecretFiles returns the paths of the files that hold secrets, and "" for some that are not set.
func SecretFiles(c *Config) []string {
	database := c.Postgres.parameters()
	paths := append(c.HTTP.TokenFiles(), c.TLS.Key, c.HTTP.TLSKey, c.Gossip.KeysFile,
		database.Get("sslkey"), database.Get("passfile"))
	for _, t := range c.Types {
		paths = append(paths, t.Service.SecretFile)
	}
	return paths
}

var connectionKeyword = regexp.MustCompile(`(\w+)\s*=\s*(?:'([^']*)'|(\S*))`)

// parameters returns those of a connection URL, with its password, or of the form KEYWORD=VALUE.
func (p Postgres) parameters() url.Values {
	parameters := url.Values{}
	_, rest, isURL := strings.Cut(p.URL.Reveal(), "://")
	if !isURL {
		for _, m := range connectionKeyword.FindAllStringSubmatch(p.URL.Reveal(), -1) {
			parameters.Set(m[1], m[2]+m[3])
		}
		return parameters
	}
	// url.Parse refuses some lists of hosts.
	rest, query, _ := strings.Cut(rest, "?")
	parameters, _ = url.ParseQuery(query) // it returns those that are valid
	if at := strings.LastIndex(rest, "@"); at >= 0 {
		if _, password, _ := strings.Cut(rest[:at], ":"); password != "" {
			parameters.Set("password", password)
		}
	}
	return parameters
}
