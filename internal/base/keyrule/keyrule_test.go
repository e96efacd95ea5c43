package keyrule

import (
	"bufio"
	"net"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// request parses a target, and the headers in the lines after it.
func request(text string) (*http.Request, error) {
	target, headers, _ := strings.Cut(text, "\n")
	return http.ReadRequest(bufio.NewReader(strings.NewReader("GET " + target + " HTTP/1.1\n" + headers + "\n\n")))
}

func TestSpellingsGiveOneKeyOrAreRefused(t *testing.T) {
	const refused = "refused"
	for text, cases := range map[string]map[string][]string{
		"path:/docs/{key}": {
			"a":    {"/docs/a", "/docs/%61", "/d%6Fcs/a/", "/docs/a/b%2Fc//d?x"},
			"100%": {"/docs/100%25"},
			"":     {"/", "/docs", "/docs/", "/other/a"},
			refused: {
				"/docs//a", "//docs/a", "//host/docs/a", "/DOCS/a", "/docs/b/../a", "/x/%2e%2e/docs/a", "/./docs/a",
				"/docs%2Fa", "/docs/a%2Fb", `/docs\a`, "/docs/a;v=1", "/docs;v=1/a", "/docs/b/..;/a", "/docs/%2561",
				"/docs/a%00", "/docs/%ff", "/docs/a%20", "*", "http:docs/a", "/docs/" + strings.Repeat("a", 1025),
			},
		},
		"path:/x/docs/{key}": {
			"a": {"/x/docs/a/b;%2Fz"},
			"":  {"/login;next=%2Fhome", "/x;%2Fz/other/a"},
			refused: {
				"/x;%2Fz/docs/a", "/;%2Fz/x/docs/a", `/x;\z/docs/a`, "/x;%5Cz%2Fdocs/a", "/x%3B%5Cz/docs/a",
				"/;%2Fz/x%3B%5Cz/docs/a",
			},
		},
		"path:/{tenant}/x/docs/{key}": {refused: {"/t/x;%2Fz/docs/a"}},
		"query:doc_id": {
			"a b": {"/?doc_id=a+b", "/x?y=1&d%6fc_id=a%20b"},
			"":    {"/", "/?doc=a", "/?doc[id]=a", "/?filter[doc_id]=a", "/?q=100%", "/?w=4;7", "/?%", "/?q=doc_id#b"},
			refused: {
				"/?doc_id=", "/?doc_id=a&doc_id=b", "/?DOC_ID=a", "/?doc.id=a", "/?doc_id[]=a", "/?x=1;doc_id=a",
				"/?doc_id=a#b", "/?doc_id=%zz", "/?[doc_id]=a", "/?doc_id]=a", "/?doc[id=a", "/?doc_id%00x=a",
				"//host/release", "/?q=%&doc_id=a", "/?q=%;D%6fc+id[]", "/?q#&doc_id=a", "/?doc%_id=a",
				"/?d%u006Fc_id=a",
			},
		},
		"header:x-doc": {
			"a":     {"/\nX-Doc: a", "/\nx-doc:  %61"},
			"":      {"/"},
			refused: {"/\nX-Doc: a\nX-Doc: b", "/\nX-Doc: a, b", "/\nX_Doc: a", "/\nX-Doc: a\nConnection: x-doc"},
		},
		"path:/{tenant}/docs/{key}": {
			"a": {"/x/docs/a", "/Y/docs/%61/b", "/docs/docs/a/"},
			"":  {"/", "/docs/a", "/x/docs", "/x/docs/", "/x/other/a", "/x;v=1", "/x/y;v=1/z"},
			refused: {
				"/x//docs/a", "/x/DOCS/a", "/x%2Fy/docs/a", "/x%2Fdocs/a", "/x;v=1/docs/a", "/;/docs/a",
				"/x%5Cy%2Fdocs/a", "/;x%2Fdocs/a", "/x%5Cdocs%5Ca%2Fdocs%2Fb/docs/a",
			},
		},
		"path:/img/{key...}": {
			"a":       {"/img/a", "/img/a/"},
			"a/b.png": {"/img/a/b.png", "/img/%61/b%2Epng/?w=1"},
			"":        {"/", "/img", "/img/", "/other/a//b"},
			refused: {
				"/img/a//b", "/img/a%2Fb", `/img/a\b`, "/img/a/b//", "/img/a/b%2F", "/img/a/b;v=1", "/img/a/;",
				"/img//a",
				"/img/a/./b", "/IMG/a/b", "/img/a/%2562", "/img/" + strings.Repeat("a/", 513),
			},
		},
		"host": {
			"a.test": {
				"/\nHost: a.test", "/\nHost: A.Test.:80", "/\nHost: a.test:", "http://a.test/\nHost: b.test",
				"/\nHost: a.test\nX-Forwarded-Host: A.test:443, a.test\nForwarded: for=b;host=\"a.test:443\"",
			},
			"::1":       {"/\nHost: [::1]", "/\nHost: [0:0::0001]:80"},
			"127.0.0.1": {"/\nHost: 127.0.0.1.:80", "/\nHost: [::FFFF:7f00:1]"},
			"":          {"/"},
			refused: {
				"/\nHost: a.test..", "/\nHost: a..test", "/\nHost: %61.test", "/\nHost: b@a.test",
				"/\nHost: a.test:80:80",
				"/\nHost: a.test,b.test", "/\nHost: \u212a.test", "/\nHost: :80", "/\nHost: ::1", "/\nHost: [a.test]",
				"/\nHost: 127.1", "/\nHost: 0X7f000001", "/\nHost: 127.0.0.01",
				"/\nHost: " + strings.Repeat("a", 1025),
				"/\nHost: a.test\nX-Forwarded-Host: b.test", "/\nHost: a.test\nX_Forwarded_Host: b.test",
				"/\nHost: a.test\nForwarded: for=c\nForwarded: Host=b.test", "/\nX-Forwarded-Host: a.test",
			},
		},
		"path:/pub/{key}, query:room,header:X-Room": {
			"a":     {"/pub/a", "/pub/a?room=b", "/pub/a?room=b;", "/?room=a\nX-Room: b", "/pub/?q=100%\nX-Room: a"},
			"":      {"/", "/pub?q=100%"},
			refused: {"/PUB/a?room=b", "/pub//a?room=a", "/?ROOM=a\nX-Room: b", "/?x;room=a\nX-Room: b"},
		},
	} {
		rule, err := Parse(text)
		require.NoError(t, err)
		for want, spellings := range cases {
			for _, spelling := range spellings {
				req, err := request(spelling)
				require.NoError(t, err, spelling)
				got, err := rule.Key(req)
				if err != nil {
					got = refused
				}
				assert.Equal(t, want, got, "%s in %q", text, spelling)
			}
		}
	}
}

func TestBadRules(t *testing.T) {
	for _, text := range []string{
		"", "path:/docs", "path:{key}", "path:/{key}/x", "path:/../{key}", "query:", "header:Drover-Key", "cookie:a",
		"header:host", "host:a", "host,query:a", "query:a,", "query:a,b", "path:/{key}/{key}", "path:/{a...}/{key}",
		"path:/{}/{key}", "path:/a{b}/{key}", "path:/{tenant}", "path:/{key...}/",
	} {
		_, err := Parse(text)
		assert.Error(t, err, text)
	}
}

func TestLimitOnRules(t *testing.T) {
	_, err := Parse(strings.Repeat("query:a,", 15) + "host")
	require.NoError(t, err)
	_, err = Parse(strings.Repeat("query:a,", 16) + "host")
	assert.ErrorContains(t, err, "at most 16")
}

// A server that decodes and cleans the path finds the same key.
func FuzzPath(f *testing.F) {
	f.Add("/docs/%61/b")
	f.Add("/x/../docs//a")
	rule, _ := Parse("path:/docs/{key}")
	f.Fuzz(func(t *testing.T, target string) {
		req, err := request(target)
		if err != nil {
			return
		}
		key, err := rule.Key(req)
		rest, found := strings.CutPrefix(path.Clean(req.URL.Path), "/docs/")
		if want, _, _ := strings.Cut(rest, "/"); err == nil && found {
			require.Equal(t, want, key)
		}
	})
}

// Whichever separators a server knows, it finds the same key as a list of patterns, or none.
func FuzzPatterns(f *testing.F) {
	for _, seed := range []string{"/x/docs/%61/b", "/img/a/b/", "/img/docs/a", "/x%5Cy%2Fdocs/a", "/;x%2Fdocs/a"} {
		f.Add(seed)
	}
	rule, err := Parse("path:/{tenant}/docs/{key},path:/img/{key...}")
	require.NoError(f, err)
	routes := regexp.MustCompile(`(?s)^/[^/]+/docs/([^/]+)|^/img/(.+)`)
	parameters := regexp.MustCompile(`;[^/]*`)
	f.Fuzz(func(t *testing.T, target string) {
		req, err := request(target)
		if err != nil {
			return
		}
		key, err := rule.Key(req)
		if err != nil {
			return
		}
		for _, decoded := range []string{req.URL.Path, strings.ReplaceAll(req.URL.Path, `\`, "/")} {
			for _, read := range []string{decoded, parameters.ReplaceAllString(decoded, "")} {
				m := routes.FindStringSubmatch(path.Clean(read))
				if m != nil {
					require.Equal(t, m[1]+m[2], key, read)
				}
			}
		}
	})
}

// A server that also splits a query at semicolons, and skips what it cannot decode, finds the same key.
func FuzzQuery(f *testing.F) {
	f.Add("q=100%&r%6fom=a")
	f.Add("w=4;7")
	rule, _ := Parse("query:room")
	f.Fuzz(func(t *testing.T, raw string) {
		key, err := rule.Key(&http.Request{URL: &url.URL{Path: "/", RawQuery: raw}})
		query, _ := url.ParseQuery(strings.ReplaceAll(raw, ";", "&"))
		if err == nil {
			require.Equal(t, strings.Join(query["room"], ","), key)
		}
	})
}

// The host that net/url finds gives the same key, in any case and with any port.
func FuzzHost(f *testing.F) {
	f.Add("A.test.:80")
	f.Add("[0::1]")
	f.Fuzz(func(t *testing.T, host string) {
		if key := canonicalHost(host); key != "" {
			name := strings.ToUpper((&url.URL{Host: host}).Hostname())
			require.Equal(t, key, canonicalHost(net.JoinHostPort(name, "1")))
			require.Equal(t, key, canonicalHost(net.JoinHostPort(key, "")))
		}
	})
}
