package config

import (
	"fmt"
	"net/url"
	"path"
	"slices"
	"strconv"

	"github.com/droverhq/drover/internal/base/tomldoc"
)

// maxPath is the most bytes that the path of a routee may have.
const maxPath = 255

// pathProblem says why a text is no path of a routee.
func pathProblem(s string) string {
	if s == "" {
		return `not set (want a path such as "/user/worker")`
	}
	return labelProblem(s, maxPath)
}

func (k *checks) router(i int) {
	r := &k.c.Routers[i]
	path := tomldoc.Index("router", i)
	if message := nameProblem(r.Name, 64, false); message != "" {
		k.add(path+".name", "%s", message)
	} else if j := slices.IndexFunc(k.c.Routers,
		func(o Router) bool { return envName([]string{o.Name}) == envName([]string{r.Name}) }); j < i {
		k.add(path+".name", "%s is taken by another [[router]]: %s (capitals, '-' and '_' do not distinguish "+
			"names)", tomldoc.QuoteText(r.Name), tomldoc.QuoteText(k.c.Routers[j].Name))
	}
	if message := pathProblem(r.Path); message != "" {
		k.add(path+".path", "%s", message)
	}
	if r.Role != "" {
		if message := nameProblem(r.Role, 64, false); message != "" {
			k.add(path+".role", "%s", message)
		}
	}
	if r.Strategy == RouteConsistentHashing && r.Key == "" {
		k.add(path+".key", "consistent-hashing needs the field of the message that it takes the key from")
	}
	standard := DefaultRouter()
	for _, unread := range []struct {
		key  string
		set  bool
		what RouterStrategy // reads the key, as no other does
	}{
		{"key", r.Key != "", RouteConsistentHashing},
		{"mailbox_depth_refresh", r.DepthRefresh != standard.DepthRefresh, RouteSmallestMailbox},
		{"mailbox_depth_stale_after", r.DepthStale != standard.DepthStale, RouteSmallestMailbox},
	} {
		if unread.set && r.Strategy != unread.what && slices.Contains(routerStrategies, string(r.Strategy)) {
			k.add(path+"."+unread.key, "%s does not read it: set strategy = %q, or leave it out", r.Strategy,
				unread.what)
		}
	}
	if r.Strategy == RouteSmallestMailbox && r.DepthStale > 0 && r.DepthStale < r.DepthRefresh {
		k.add(path+".mailbox_depth_stale_after",
			"%s is shorter than mailbox_depth_refresh = %s: every report would be "+
				"stale before the next",
			tomldoc.QuoteText(formatDuration(r.DepthStale)), tomldoc.QuoteText(formatDuration(r.DepthRefresh)))
	}
}

// strayRoutees says which routers have a routee only by another spelling: one of the same file that no
// router names. Without a routee here they are legal, for another node or a Go program may have it.
func (c *Config) strayRoutees() (out []string) {
	var strays []string
	for _, r := range c.Routees {
		if !slices.ContainsFunc(c.Routers, func(o Router) bool { return o.Path == r.Path }) {
			strays = append(strays, r.Path)
		}
	}
	for _, r := range c.Routers {
		if slices.ContainsFunc(c.Routees, func(o Routee) bool { return o.Path == r.Path }) {
			continue
		}
		near := tomldoc.Nearest(r.Path, strays)
		// The whole path alone would find /user/mails for /user/pages.
		if near != "" && tomldoc.Nearest(path.Base(r.Path), []string{path.Base(near)}) != "" {
			out = append(out, fmt.Sprintf("router.%s.path: no [[routee]] here has the path %s (did you "+
				"mean %s?)", r.Name, tomldoc.QuoteText(r.Path), tomldoc.QuoteText(near)))
		}
	}
	return out
}

func (k *checks) routee(i int) {
	r := &k.c.Routees[i]
	path := tomldoc.Index("routee", i)
	if message := pathProblem(r.Path); message != "" {
		k.add(path+".path", "%s", message)
	} else if slices.IndexFunc(k.c.Routees, func(o Routee) bool { return o.Path == r.Path }) < i {
		k.add(path+".path", "%s is there twice: take another path, or more workers", tomldoc.QuoteText(r.Path))
	}
	switch {
	case r.Handler == RouteeHTTP:
		if message := urlProblem(r.URL); message != "" {
			k.add(path+".url", "%s", message)
		}
	case r.Handler == RouteeEcho && r.URL != "":
		k.add(path+".url", `nothing is posted to it: set handler = "http"`)
	}
}

// urlProblem says why a text is no URL that messages can be posted to. It is not repeated: a password may stand in it.
func urlProblem(s string) string {
	u, err := url.Parse(s)
	switch {
	case s == "":
		return `not set (want where the messages are posted, such as "http://127.0.0.1:9000/work")`
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || u.Fragment != "" ||
		!isPort(u.Port()):
		return `no URL to post to (want one such as "http://127.0.0.1:9000/work")`
	case u.User != nil:
		return "has a user or password in it, which config show and the log would reveal: remove it, and let the " +
			"service listen only on loopback"
	}
	return ""
}

// isPort says whether a URL's port is one that there is; empty is that of the scheme. url.Parse takes any digits.
func isPort(s string) bool {
	n, err := strconv.ParseUint(s, 10, 16)
	return s == "" || err == nil && n > 0
}
