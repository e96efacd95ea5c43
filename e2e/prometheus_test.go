//go:build linux

package e2e

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

const (
	monitoringFiles = "../packaging/monitoring/"
	scrapeToken     = "0123456789abcdef-scrape"
)

// prometheus is a real server that runs the shipped configuration and rules, with all durations divided by speedup.
type prometheus struct {
	dir, address string
	speedup      time.Duration
	ca           *x509.Certificate // of the nodes that serve HTTPS
	key          *ecdsa.PrivateKey // of the CA and of those nodes
}

// startPrometheus skips the test if Prometheus is not installed, or fails it with ALL_STORES=1.
func startPrometheus(t *testing.T, speedup time.Duration) *prometheus {
	t.Helper()
	skipIfShort(t)
	for _, program := range []string{"prometheus", "promtool"} {
		if _, err := exec.LookPath(program); err != nil {
			require.Empty(t, os.Getenv("ALL_STORES"), "%v: apt-get install prometheus", err)
			t.Skip(err)
		}
	}
	p := &prometheus{dir: t.TempDir(), address: freeAddress(t), speedup: speedup}
	p.writeCA(t)
	p.write(t, "drover-read-token", scrapeToken+"\n")
	config, rules := readWhole(t, monitoringFiles+"prometheus.yml"), readWhole(t, monitoringFiles+"drover-alerts.yml")
	path := p.write(t, "prometheus.yml", config)
	p.write(t, "drover-alerts.yml", rules)
	out, err := exec.Command("promtool", "check", "config", "--lint-fatal", path).CombinedOutput()
	require.NoError(t, err, "%s", out)
	p.write(t, "prometheus.yml", withDiscovery(t, p.scale(t, config)))
	p.write(t, "drover-alerts.yml", p.scale(t, rules))

	var log strings.Builder
	cmd := exec.Command("prometheus", "--config.file="+path, "--web.listen-address="+p.address,
		"--storage.tsdb.path="+filepath.Join(p.dir, "data"))
	cmd.Stdout, cmd.Stderr = &log, &log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		cmd.Process.Kill()
		if cmd.Wait(); t.Failed() {
			t.Logf("log of Prometheus:\n%s", tail(log.String(), 20))
		}
	})
	eventually(t, "Prometheus answers", func() error { _, err := p.query("1"); return err })
	return p
}

// write replaces a file atomically, and returns its path.
func (p *prometheus) write(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(p.dir, name)
	require.NoError(t, os.WriteFile(path+".tmp", []byte(text), 0o600))
	require.NoError(t, os.Rename(path+".tmp", path))
	return path
}

var promDuration = regexp.MustCompile(`(\[|offset |for: |_interval: )(\d+[smh])\b`)

func (p *prometheus) scale(t *testing.T, text string) string {
	return promDuration.ReplaceAllStringFunc(text, func(match string) string {
		parts := promDuration.FindStringSubmatch(match)
		d, err := time.ParseDuration(parts[2])
		require.NoError(t, err)
		return fmt.Sprintf("%s%dms", parts[1], (d / p.speedup).Milliseconds())
	})
}

// withDiscovery replaces the example's targets with the files that scrape writes.
func withDiscovery(t *testing.T, text string) string {
	var config map[string]any
	require.NoError(t, yaml.Unmarshal([]byte(text), &config))
	for _, job := range config["scrape_configs"].([]any) {
		delete(job.(map[string]any), "static_configs")
		job.(map[string]any)["file_sd_configs"] = []any{
			map[string]any{"files": []string{"*.json"}, "refresh_interval": "2s"},
		}
	}
	out, err := yaml.Marshal(config)
	require.NoError(t, err)
	return string(out)
}

// scrape sets the targets of a cluster. The label instance is the node's name.
func (p *prometheus) scrape(t *testing.T, cluster string, nodes ...*node) {
	t.Helper()
	groups := []any{}
	for _, n := range nodes {
		labels := map[string]string{"cluster": cluster, "instance": n.name}
		if !strings.Contains(strings.Join(n.set, " "), "http.tls.cert") {
			labels["__scheme__"] = "http"
		}
		groups = append(groups, map[string]any{"targets": []string{n.http}, "labels": labels})
	}
	text, err := json.Marshal(groups)
	require.NoError(t, err)
	p.write(t, cluster+".json", string(text))
}

func (p *prometheus) get(path string, data any) error {
	return (&node{http: p.address}).get("/api/v1/"+path, &struct{ Data any }{data})
}

type promSample struct {
	Metric map[string]string
	Value  [2]any // the time, and the value as a string
}

func (p *prometheus) query(expr string) ([]promSample, error) {
	var data struct {
		ResultType string
		Result     json.RawMessage
	}
	if err := p.get("query?query="+url.QueryEscape(expr), &data); err != nil || data.ResultType != "vector" {
		return nil, err
	}
	var samples []promSample
	err := json.Unmarshal(data.Result, &samples)
	return samples, err
}

// await waits until a query returns a number. It allows for the longest delay of an alert.
func (p *prometheus) await(t *testing.T, expr string) {
	t.Helper()
	tick := time.NewTicker(250 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(patience + 20*time.Minute/p.speedup)
	for {
		samples, err := p.query(expr)
		require.NoError(t, err, expr)
		for _, s := range samples {
			if s.Value[1] != "NaN" {
				return
			}
		}
		select {
		case <-deadline:
			alerts, _ := p.query("ALERTS or up == 0")
			t.Fatalf("no data for %s\nalerts and failed targets: %v", expr, alerts)
		case <-tick.C:
		}
	}
}

type promRule struct {
	Name, LastError string
	Duration        float64 // its `for`, in seconds
	Alerts          []struct{ Annotations map[string]string }
}

// rules returns the loaded rules, and checks that they evaluate and that their templates expand.
func (p *prometheus) rules(t *testing.T) (rules []promRule) {
	t.Helper()
	var data struct{ Groups []struct{ Rules []promRule } }
	require.NoError(t, p.get("rules", &data))
	for _, g := range data.Groups {
		rules = append(rules, g.Rules...)
	}
	require.NotEmpty(t, rules)
	for _, r := range rules {
		require.Empty(t, r.LastError, r.Name)
		for _, a := range r.Alerts {
			for _, text := range a.Annotations {
				// A missing label leaves a gap.
				require.NotRegexp(t, `error expanding|no value|  | \.|^$`, text, r.Name)
			}
		}
	}
	return rules
}

func (p *prometheus) writeCA(t *testing.T) {
	var err error
	p.key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(p.key)
	require.NoError(t, err)
	p.write(t, "key.pem", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	p.ca = &x509.Certificate{
		Subject: pkix.Name{CommonName: "ca"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
		NotBefore: time.Now().AddDate(-5, 0, 0), NotAfter: time.Now().AddDate(5, 0, 0),
	}
	p.write(t, "drover-ca.pem", p.sign(t, p.ca))
}

func (p *prometheus) sign(t *testing.T, template *x509.Certificate) string {
	der, err := x509.CreateCertificate(rand.Reader, template, p.ca, p.key.Public(), p.key)
	require.NoError(t, err)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

// issue writes an HTTPS certificate of the given age and remaining lifetime, and returns its path.
func (p *prometheus) issue(t *testing.T, name string, age, left time.Duration) string {
	return p.write(t, name+".pem", p.sign(t, &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-age), NotAfter: time.Now().Add(left),
	}))
}

// secured returns the settings of a node that is scraped as in the example: over HTTPS, with a token.
func (p *prometheus) secured(cert string) []string {
	return []string{
		"http.tls.cert=" + cert, "http.tls.key=" + filepath.Join(p.dir, "key.pem"),
		"http.tokens.read=" + scrapeToken, "http.tokens.admin=admin-" + scrapeToken,
	}
}

func readWhole(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}
