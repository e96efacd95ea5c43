//go:build linux

package packaging

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	apiServer = "https://127.0.0.1:6443"
	namespace = "prod"
)

var (
	errNotFound = errors.New("not found")
	// Like a kubelet's probe, these verify no certificate.
	insecure       = &tls.Config{InsecureSkipVerify: true}
	insecureClient = &http.Client{
		Timeout: 2 * time.Second, Transport: &http.Transport{TLSClientConfig: insecure, DisableKeepAlives: true},
	}
)

// cluster is Kubernetes' control plane, on the loopback interface of the tests' network namespace.
type cluster struct {
	t      *testing.T
	dir    string
	client *http.Client
}

// needPrograms skips the test if a program is missing, or fails it if needEnv is set.
func needPrograms(t *testing.T, programs ...string) {
	t.Helper()
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			require.Empty(t, os.Getenv(needEnv), "%s is set: %v", needEnv, err)
			t.Skip(err)
		}
	}
}

// startKubernetes starts the control plane and a kubelet that has the images. It calls images during the start.
func startKubernetes(t *testing.T, images func() map[string]*image) *kubelet {
	t.Helper()
	need(t)
	needPrograms(t, "etcd", "kube-apiserver", "kube-controller-manager", "kubectl", "helm", "openssl")
	c := &cluster{t: t, dir: filepath.Join(work, t.Name(), "kubernetes")}
	c.client = &http.Client{Timeout: patience, Transport: &http.Transport{TLSClientConfig: insecure}}
	require.NoError(t, os.MkdirAll(c.dir, 0o755))
	for name, text := range map[string]string{
		"tokens": "test,test,1,system:masters\n",
		"config": `{"clusters":[{"name":"c","cluster":{"server":"` + apiServer + `","insecure-skip-tls-verify":true}}],
			"users":[{"name":"u","user":{"token":"test"}}],
			"contexts":[{"name":"c","context":{"cluster":"c","user":"u"}}],"current-context":"c"}`,
	} {
		require.NoError(t, os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600))
	}
	c.must("openssl ecparam -genkey -name prime256v1 -noout -out key")
	c.start("etcd")
	c.start("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--cert-dir=.", "--bind-address=127.0.0.1",
		"--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24",
		"--token-auth-file=tokens", "--service-account-key-file=key", "--service-account-signing-key-file=key",
		"--service-account-issuer=test", "--disable-admission-plugins=ServiceAccount",
		"--enable-priority-and-fairness=false", "--watch-cache=false")
	k := &kubelet{cluster: c, images: images(), hosts: map[string]string{}, nodes: map[string]*process{}}
	eventually(t, "the API server is ready", func() error { return c.request("GET", "/readyz", "", nil) })
	require.NoError(t, c.request("POST", "/api/v1/namespaces", `{"metadata":{"name":"`+namespace+`",
		"labels":{"pod-security.kubernetes.io/enforce":"restricted"}}}`, nil))
	controllers := "statefulset,disruption,pvc-protection"
	if *released != "" { // it watches every kind of object, and only that test deletes a StatefulSet
		controllers += ",garbagecollector"
	}
	c.start("kube-controller-manager", "--kubeconfig=config", "--leader-elect=false", "--secure-port=0",
		"--controllers="+controllers)

	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		k.run(ctx)
	}()
	t.Cleanup(func() {
		cancel()
		<-stopped
		if t.Failed() {
			t.Log(c.must("tail -n 5 kube-*.log; tail -n 40 *-[0-9].log; cat *-check.log || true"))
		}
	})
	return k
}

func (c *cluster) start(program string, args ...string) {
	log, err := os.Create(filepath.Join(c.dir, program+".log"))
	require.NoError(c.t, err)
	defer log.Close()
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = c.dir, log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	require.NoError(c.t, cmd.Start())
	c.t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
}

// shell runs a command line as an operator would. $CHART is the chart, and PATH has drover and the shipped scripts.
func (c *cluster) shell(line string) (string, error) {
	packaging, err := os.Getwd()
	require.NoError(c.t, err)
	cmd := exec.Command("sh", "-ec", line)
	cmd.Dir = c.dir
	cmd.Env = append(os.Environ(), "HOME="+c.dir, "KUBECONFIG="+filepath.Join(c.dir, "config"), "TIMEOUT=180",
		"CHART="+filepath.Join(packaging, chart), "PATH="+filepath.Join(packaging, "kubernetes")+":"+
			filepath.Join(imageDir(c.t), "image", "usr", "bin")+":"+os.Getenv("PATH"))
	start := time.Now()
	out, err := cmd.CombinedOutput()
	c.t.Logf("%s (%.1f s)", line, time.Since(start).Seconds())
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", line, err, out)
	}
	return string(out), err
}

func (c *cluster) must(line string) string {
	c.t.Helper()
	out, err := c.shell(line)
	require.NoError(c.t, err)
	return out
}

// api calls the core API for the tests' namespace.
func (c *cluster) api(method, path, body string, into any) error {
	return c.request(method, "/api/v1/namespaces/"+namespace+path, body, into)
}

func (c *cluster) request(method, path, body string, into any) error {
	request, err := http.NewRequest(method, apiServer+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer test")
	request.Header.Set("Content-Type",
		cmp.Or(map[string]string{"PATCH": "application/merge-patch+json"}[method], "application/json"))
	reply, err := c.client.Do(request)
	if err != nil {
		return err
	}
	defer reply.Body.Close()
	text, err := io.ReadAll(reply.Body)
	switch {
	case reply.StatusCode == http.StatusNotFound:
		return fmt.Errorf("%s: %w", path, errNotFound)
	case reply.StatusCode >= 300:
		return fmt.Errorf("%s %s: %s", method, path, text)
	case err != nil || into == nil:
		return err
	}
	return json.Unmarshal(text, into)
}

func (c *cluster) secret(name string) (map[string]string, error) {
	var secret struct{ Data map[string][]byte }
	err := c.api("GET", "/secrets/"+name, "", &secret)
	files := map[string]string{}
	for file, content := range secret.Data {
		files[file] = string(content)
	}
	return files, err
}
