package keyrule

import (
	"bufio"
	"net/http"
	"path"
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
		"query:doc_id": {
			"a b": {"/?doc_id=a+b", "/x?y=1&d%6fc_id=a%20b"},
			"":    {"/", "/?doc=a", "/?doc[id]=a", "/?filter[doc_id]=a"},
			refused: {
				"/?doc_id=", "/?doc_id=a&doc_id=b", "/?DOC_ID=a", "/?doc.id=a", "/?doc_id[]=a", "/?x=1;doc_id=a",
				"/?doc_id=a#b", "/?doc_id=%zz", "/?[doc_id]=a", "/?doc_id]=a", "/?doc[id=a", "/?doc_id%00x=a",
				"//host/release",
			},
		},
		"header:x-doc": {
			"a":     {"/\nX-Doc: a", "/\nx-doc:  %61"},
			"":      {"/"},
			refused: {"/\nX-Doc: a\nX-Doc: b", "/\nX-Doc: a, b", "/\nX_Doc: a", "/\nX-Doc: a\nConnection: x-doc"},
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
	} {
		_, err := Parse(text)
		assert.Error(t, err, text)
	}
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
