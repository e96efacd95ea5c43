//go:build linux

package packaging

import (
	"bytes"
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

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

// statefulSet is what a pod is made from.
type statefulSet struct {
	Kind string
	Spec struct {
		ServiceName string `yaml:"serviceName"`
		Replicas    int

		PodManagementPolicy string                `yaml:"podManagementPolicy"`
		UpdateStrategy      struct{ Type string } `yaml:"updateStrategy"`

		Template struct {
			Spec struct {
				TerminationGracePeriodSeconds int `yaml:"terminationGracePeriodSeconds"`
				SecurityContext               struct {
					RunAsUser int `yaml:"runAsUser"`
					FSGroup   int `yaml:"fsGroup"`
				} `yaml:"securityContext"`
				Containers []container
				Volumes    []struct {
					Name   string
					Secret struct {
						SecretName string `yaml:"secretName"`
					}
				}
			}
		}
	}
}

type container struct {
	Args []string
	Env  []struct {
		Name, Value string
		ValueFrom   struct {
			FieldRef struct {
				FieldPath string `yaml:"fieldPath"`
			} `yaml:"fieldRef"`
		} `yaml:"valueFrom"`
	}
	VolumeMounts []struct {
		Name      string
		MountPath string `yaml:"mountPath"`
		SubPath   string `yaml:"subPath"`
	} `yaml:"volumeMounts"`
	ReadinessProbe probe `yaml:"readinessProbe"`
	LivenessProbe  probe `yaml:"livenessProbe"`
}

type probe struct {
	HTTPGet struct{ Path string } `yaml:"httpGet"`
}

// manifest reads the StatefulSet.
func manifest(t *testing.T) *statefulSet {
	t.Helper()
	file, err := os.ReadFile(filepath.Join("kubernetes", "drover.yaml"))
	require.NoError(t, err)
	for d := yaml.NewDecoder(bytes.NewReader(file)); ; {
		var s statefulSet
		err := d.Decode(&s)
		require.False(t, errors.Is(err, io.EOF), "there is no StatefulSet")
		require.NoError(t, err)
		if s.Kind == "StatefulSet" {
			return &s
		}
	}
}

// pod is a container of the image with the arguments, the environment and the files that the StatefulSet gives it.
type pod struct {
	t             *testing.T
	name, address string
	set           *statefulSet
	img           *image
	dir           string // root is its file system, data its volume
	env           []string
	process       *exec.Cmd
	log           bytes.Buffer
}

// files are the secrets and the config map that docs/operations/install.md makes.
type files map[string]map[string]string

// schedule makes the pod's file system as a kubelet does, and starts its process.
func (p *pod) schedule(objects files, hosts string) {
	t, c := p.t, p.set.Spec.Template.Spec.Containers[0]
	t.Helper()
	require.NoError(t, plug(p.name, p.address))
	group := p.set.Spec.Template.Spec.SecurityContext.FSGroup
	root := filepath.Join(p.dir, "root")
	require.NoError(t, do(fmt.Sprintf(`mkdir -p %[1]s/data %[1]s/layer-%[3]s/up %[1]s/layer-%[3]s/work %[2]s
		[ -e %[1]s/data/lost+found ] || { mkdir -m 700 %[1]s/data/lost+found; chgrp %[4]d %[1]s/data; chmod 2775 %[1]s/data; }
		mount -t overlay none -o lowerdir=%[5]s,upperdir=%[1]s/layer-%[3]s/up,workdir=%[1]s/layer-%[3]s/work %[2]s
		mkdir %[2]s/proc
		mount --bind /proc %[2]s/proc`, p.dir, root, p.address, group, p.img.root)))
	require.NoError(t, os.WriteFile(filepath.Join(root, "etc", "hosts"), []byte(hosts), 0o644))

	values := map[string]string{}
	expand := func(text string) string {
		for name, value := range values {
			text = strings.ReplaceAll(text, "$("+name+")", value)
		}
		return text
	}
	p.env = append([]string{}, p.img.env...)
	for _, e := range c.Env {
		value := expand(e.Value)
		switch field := e.ValueFrom.FieldRef.FieldPath; {
		case field == "metadata.name":
			value = p.name
		case field == "status.podIP":
			value = p.address
		case field == "metadata.labels['topology.kubernetes.io/zone']":
			value = "zone-of-" + p.name
		}
		require.NotEmpty(t, value, e.Name)
		values[e.Name] = value
		p.env = append(p.env, e.Name+"="+value)
	}
	for _, m := range c.VolumeMounts {
		to := filepath.Join(root, m.MountPath)
		if m.Name == "data" {
			require.NoError(t, do("mount --bind "+p.dir+"/data "+to))
			continue
		}
		if m.SubPath == "" {
			require.NoError(t, os.MkdirAll(filepath.Join(p.dir, m.Name), 0o755))
			require.NoError(t, os.MkdirAll(to, 0o755))
			require.NoError(t, do("mount --bind "+filepath.Join(p.dir, m.Name)+" "+to))
			continue
		}
		require.Equal(t, "config", m.Name, "a kubelet never updates a secret that is mounted with subPath")
		text := objects["drover"][m.SubPath]
		require.NotEmpty(t, text, m.SubPath)
		require.NoError(t, os.MkdirAll(filepath.Dir(to), 0o755))
		require.NoError(t, os.WriteFile(to, []byte(text), 0o440))
		require.NoError(t, os.Chown(to, 0, group))
	}
	p.projectSecrets(objects)
	require.NoError(t, do("mount -o remount,bind,ro "+root))

	p.process = p.command(append(append([]string{}, p.img.entrypoint...), c.Args...)...)
	p.process.Stdout, p.process.Stderr = &p.log, &p.log
	require.NoError(t, p.process.Start())
	started := p.process.Process
	t.Cleanup(func() { started.Kill() }) // one whose user has changed outlives those that started it
}

// projectSecrets updates the volumes as a kubelet does: each file is a link through ..data, which it swaps.
func (p *pod) projectSecrets(objects files) {
	t, spec := p.t, p.set.Spec.Template.Spec
	for _, v := range spec.Volumes {
		if v.Secret.SecretName == "" {
			continue
		}
		dir := filepath.Join(p.dir, v.Name)
		version, err := os.MkdirTemp(dir, "..")
		require.NoError(t, err)
		for name, text := range objects[v.Secret.SecretName] {
			require.NoError(t, os.WriteFile(filepath.Join(version, name), []byte(text), 0o440))
		}
		require.NoError(t, do(fmt.Sprintf(`cd %s; v=%s
			chmod 755 $v; chgrp -R %d $v
			ln -s $v ..next; mv -T ..next ..data
			for f in $(ls $v); do [ -L $f ] || ln -s ..data/$f $f; done`,
			dir, filepath.Base(version), spec.SecurityContext.FSGroup)))
	}
}

// command runs in the pod, as its user.
func (p *pod) command(args ...string) *exec.Cmd {
	s := p.set.Spec.Template.Spec.SecurityContext
	chroot, err := exec.LookPath("chroot") // the pod's PATH has none
	require.NoError(p.t, err)
	cmd := exec.Command("nsenter", append([]string{"--net=/run/netns/" + p.name, chroot,
		fmt.Sprintf("--userspec=%d:%d", s.RunAsUser, s.FSGroup), filepath.Join(p.dir, "root")}, args...)...)
	cmd.Env = p.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// probe does what a kubelet does.
func (p *pod) probe(of probe) error {
	client := http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	answer, err := client.Get("http://" + p.address + ":8080" + of.HTTPGet.Path)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		body, err := io.ReadAll(answer.Body)
		return errors.Join(fmt.Errorf("%s: %s", answer.Status, body), err)
	}
	return nil
}

// end takes the pod away, and leaves its volume.
func (p *pod) end() {
	t := p.t
	t.Helper()
	require.NoError(t, p.process.Process.Signal(syscall.SIGTERM))
	grace := time.Duration(p.set.Spec.Template.Spec.TerminationGracePeriodSeconds) * time.Second
	late := time.AfterFunc(grace, func() { p.process.Process.Kill() })
	defer late.Stop()
	assert.NoError(t, p.process.Wait(), "%s ends within its grace period", p.name)
	require.NoError(t, do("umount -R "+p.dir+"/root && ip netns del "+p.name))
}

// The pods of the StatefulSet found a cluster, live through a wait without being killed for it, take rotated secrets,
// and come back at other addresses.
func TestPods(t *testing.T) {
	need(t)
	set, img := manifest(t), buildImage(t)
	c := set.Spec.Template.Spec.Containers[0]
	require.Equal(t, img.command, c.Args, "the image starts as the pods do")
	require.Equal(t, fmt.Sprintf("%d:%d", set.Spec.Template.Spec.SecurityContext.RunAsUser,
		set.Spec.Template.Spec.SecurityContext.FSGroup), img.user)

	node, err := os.ReadFile("node.toml")
	require.NoError(t, err)
	objects := files{
		"drover": {"node.toml": string(node)},
		"drover-keys": {
			"gossip": "uLxUlRxOhRMWNO0D9kYHYEQ1mrHYOhSUStHWEy1nsHk=",
			"admin":  "01234567890123456789012345678901",
			"client": "token-of-the-applications",
			"read":   "token-of-prometheus",
		},
		"drover-tls": {},
	}
	certs, program := t.TempDir(), filepath.Join(img.root, "usr", "bin", "drover")
	require.NoError(t, do(program+" tls ca --out "+certs))
	var pods []*pod
	for i := range set.Spec.Replicas {
		p := &pod{t: t, name: fmt.Sprintf("drover-%d", i), address: address(i), set: set, img: img}
		p.dir = filepath.Join(work, "pods", p.name)
		pods = append(pods, p)
		require.NoError(t, do(program+" tls cert --ca "+certs+" --name "+p.name))
	}
	t.Cleanup(func() {
		for _, p := range pods {
			if t.Failed() {
				t.Logf("%s said:\n%s", p.name, p.log.String())
			}
		}
	})
	pems, err := filepath.Glob(filepath.Join(certs, "*.pem"))
	require.NoError(t, err)
	for _, pem := range pems {
		text, err := os.ReadFile(pem)
		require.NoError(t, err)
		objects["drover-tls"][filepath.Base(pem)] = string(text)
	}
	delete(objects["drover-tls"], "ca-key.pem")
	hosts := func() string { // what the headless service answers: it names pods before they are ready
		text := "127.0.0.1 localhost\n"
		for _, p := range pods {
			text += p.address + " " + set.Spec.ServiceName + "\n"
		}
		return text
	}

	pods[0].schedule(objects, hosts())
	eventually(t, "the first one is alive, and waits", func() error { return pods[0].probe(c.LivenessProbe) })
	require.ErrorContains(t, pods[0].probe(c.ReadinessProbe), "503")
	for _, p := range pods[1:] {
		p.schedule(objects, hosts())
	}
	ready := func(what string) {
		t.Helper()
		for _, p := range pods {
			eventually(t, p.name+" is ready "+what, func() error { return p.probe(c.ReadinessProbe) })
			out, err := p.command(img.health...).CombinedOutput()
			require.NoError(t, err, "the image's health check: %s", out)
		}
	}
	ready("after the founding")
	members := func() string {
		out, err := pods[0].command("/usr/bin/drover", "cluster", "members").CombinedOutput()
		require.NoError(t, err, "%s", out)
		return string(out)
	}
	for _, p := range pods {
		assert.Regexp(t, `(?m)^`+p.name+` +up .* `+p.address+`:7947 +zone-of-`+p.name, members())
	}

	// Applications and Prometheus have tokens of their own, and neither may administer the cluster.
	as := func(role string, args ...string) error {
		args = append([]string{"/usr/bin/drover"}, args...)
		return pods[0].command(append(args, "--token", objects["drover-keys"][role])...).Run()
	}
	ask := []string{"entity", "ask", "counter", "c", `{"add":1}`}
	eventually(t, "an application writes", func() error { return as("client", ask...) })
	assert.Error(t, as("client", "cluster", "pause"))
	assert.NoError(t, as("read", "cluster", "members"))
	assert.Error(t, as("read", ask...))

	// A new token and a new gossip key reach the running pods.
	keys := objects["drover-keys"]
	old := keys["admin"]
	keys["admin"] = "abcdefghijklmnopqrstuvwxyz\n"
	keys["gossip"] += "\n" + strings.Repeat("A", 43) + "=\n"
	for _, p := range pods {
		p.projectSecrets(objects)
		eventually(t, p.name+" has both gossip keys and the new token", func() error {
			request, err := http.NewRequest(http.MethodGet, "http://"+p.address+":8080/metrics", nil)
			require.NoError(t, err)
			request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(keys["admin"]))
			answer, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Do(request)
			if err != nil {
				return err
			}
			defer answer.Body.Close()
			text, err := io.ReadAll(answer.Body)
			if n := bytes.Count(text, []byte("\ndrover_gossip_key_primary{")); n != 2 {
				return errors.Join(err, fmt.Errorf("%s, with %d keys", answer.Status, n))
			}
			return nil
		})
	}
	members()
	require.Error(t, pods[0].command("/usr/bin/drover", "cluster", "members", "--token", old).Run())

	for i, p := range pods { // a rolling update: each is another pod with the same name and volume
		p.end()
		p.address = address(len(pods) + i)
		p.schedule(objects, hosts())
		ready("after " + p.name + " has come back")
	}
	for _, p := range pods {
		assert.Regexp(t, `(?m)^`+p.name+` +up .* `+p.address+`:7947 `, members())
		assert.NotContains(t, p.log.String(), "cache of compiled strategies")
	}
	for _, p := range pods {
		p.end()
	}
}
