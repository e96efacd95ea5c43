//go:build linux

package packaging

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// The types below hold the fields of the Kubernetes API that the tests use.

type metadata struct {
	Name, UID, DeletionTimestamp string
	Labels, Annotations          map[string]string
}

type podSpec struct {
	Subdomain, RestartPolicy      string
	TerminationGracePeriodSeconds int
	SecurityContext               struct{ RunAsUser, FSGroup int }
	InitContainers, Containers    []container
	Volumes                       []volume
}

type volume struct {
	Name                  string
	Secret                struct{ SecretName string }
	ConfigMap             struct{ Name string }
	PersistentVolumeClaim struct{ ClaimName string }
	Projected             struct {
		Sources []struct {
			Secret struct {
				Name  string
				Items []struct{ Key, Path string }
			}
		}
	}
}

type container struct {
	Name, Image, RestartPolicy string
	Args                       []string
	Env                        []struct {
		Name, Value string
		ValueFrom   struct{ FieldRef struct{ FieldPath string } }
	}
	VolumeMounts []struct {
		Name, MountPath, SubPath string
		ReadOnly                 bool
	}
	StartupProbe, ReadinessProbe, LivenessProbe probe
	Lifecycle                                   struct{ PostStart probe }
}

type probe struct {
	HTTPGet struct {
		Path, Scheme string
		Port         any // a number, or the name of the node's port
	}
	Exec struct{ Command []string }
}

// pod is a network namespace with a process for each container, each in a root of its own.
type pod struct {
	Metadata metadata
	Spec     podSpec

	address, dir string
	projected    map[string]map[string]string // the files of each Secret and ConfigMap volume
	processes    []*process                   // in the order of their start
}

type process struct {
	container
	pod    *pod
	root   string
	env    []string
	cmd    *exec.Cmd
	exited chan error
}

// kubelet stands in for the scheduler, the kubelet and the DNS service, which need a container engine. It
// restarts no container: one that exits fails the test.
type kubelet struct {
	*cluster
	images map[string]*image

	mu    sync.Mutex
	hosts map[string]string   // the line of each pod in /etc/hosts
	nodes map[string]*process // the last container of each pod, while it runs
}

// run starts each pod that the API server has, and stops all when ctx ends.
func (k *kubelet) run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for seen := map[string]bool{}; tick(ctx); {
		var list struct{ Items []*pod }
		if k.api("GET", "/pods", "", &list) != nil {
			continue
		}
		for _, p := range list.Items {
			if seen[p.Metadata.UID] {
				continue
			}
			seen[p.Metadata.UID] = true
			p.address, p.dir = address(100+len(seen)), filepath.Join(k.dir, p.Metadata.UID)
			running.Go(func() {
				var err error
				if p.Spec.RestartPolicy == "Never" {
					err = k.runOnce(p)
				} else {
					err = errors.Join(k.runPod(ctx, p), k.stopPod(ctx, p))
				}
				if err != nil && ctx.Err() == nil {
					k.t.Errorf("%s: %v", p.Metadata.Name, err)
				}
			})
		}
	}
}

// tick waits for the next poll, and reports whether ctx is still active.
func tick(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(500 * time.Millisecond):
		return true
	}
}

// runOnce runs the containers of a hook to their end. A missing image fails the pod at once, not at its deadline.
func (k *kubelet) runOnce(p *pod) error {
	name, phase := p.Metadata.Name, "Succeeded"
	p.projected = map[string]map[string]string{}
	if err := errors.Join(plug(name, p.address), k.updateVolumes(p)); err != nil {
		return err
	}
	for _, c := range p.Spec.Containers {
		if err := k.startContainer(p, c); err != nil {
			phase = "Failed"
		}
	}
	var err error
	for _, c := range p.processes {
		if failure := <-c.exited; failure != nil {
			phase = "Failed"
		}
		err = errors.Join(err, do("umount -R "+filepath.Dir(c.root)))
	}
	return errors.Join(err, do("ip netns del "+name),
		k.api("PATCH", "/pods/"+name+"/status", `{"status":{"phase":"`+phase+`"}}`, nil))
}

// runPod returns once the pod is marked for deletion.
func (k *kubelet) runPod(ctx context.Context, p *pod) error {
	name := p.Metadata.Name
	path := "/pods/" + name
	binding := fmt.Sprintf(`{"metadata":{"name":%q},"target":{"name":"worker"}}`, name)
	if err := errors.Join(k.api("POST", path+"/binding", binding, nil), plug(name, p.address)); err != nil {
		return err
	}
	// The headless service also names pods that are not ready.
	k.setHost(name, fmt.Sprintf("%s %s %s.%[2]s.%[4]s.svc\n", p.address, p.Spec.Subdomain, name, namespace))
	p.projected = map[string]map[string]string{}
	waiting := slices.Concat(p.Spec.InitContainers, p.Spec.Containers)
	for reported := ""; tick(ctx); {
		var now pod
		if k.api("GET", path, "", &now) != nil {
			continue
		}
		if now.Metadata.DeletionTimestamp != "" {
			break
		}
		if err := k.updateVolumes(p); errors.Is(err, errNotFound) {
			continue
		} else if err != nil {
			return err
		}
		for _, c := range p.processes {
			if len(c.exited) > 0 {
				return fmt.Errorf("the container %s has exited", c.Name)
			}
		}
		for ; len(waiting) > 0; waiting = waiting[1:] {
			if n := len(p.processes); n > 0 && !p.processes[n-1].started() {
				break
			}
			if err := k.startContainer(p, waiting[0]); err != nil {
				return err
			}
		}
		if len(waiting) > 0 {
			continue
		}
		node := p.processes[len(p.processes)-1]
		k.mu.Lock()
		k.nodes[name] = node
		k.mu.Unlock()
		ready := "True"
		if node.probe(node.ReadinessProbe) != nil {
			ready = "False"
		}
		status := `{"status":{"phase":"Running","conditions":[{"type":"Ready","status":"` + ready +
			`","lastTransitionTime":"2020-01-01T00:00:00Z"}]}}`
		if ready != reported && k.api("PATCH", path+"/status", status, nil) == nil {
			reported = ready
		}
	}
	return nil
}

// stopPod stops the containers in reverse order, and removes all but the claimed volume.
func (k *kubelet) stopPod(ctx context.Context, p *pod) (err error) {
	name := p.Metadata.Name
	k.mu.Lock()
	delete(k.nodes, name)
	k.mu.Unlock()
	grace, cancel := context.WithTimeout(ctx, time.Duration(p.Spec.TerminationGracePeriodSeconds)*time.Second)
	defer cancel()
	for _, c := range slices.Backward(p.processes) {
		c.cmd.Process.Signal(syscall.SIGTERM)
		cancelKill := context.AfterFunc(grace, func() { c.cmd.Process.Kill() })
		err = errors.Join(err, <-c.exited, do("umount -R "+filepath.Dir(c.root)))
		cancelKill()
	}
	k.setHost(name, "")
	return errors.Join(err, do("ip netns del "+name), k.api("DELETE", "/pods/"+name+"?gracePeriodSeconds=0", "", nil))
}

func (k *kubelet) setHost(name, line string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.hosts[name] = line
	text := "127.0.0.1 localhost\n" + strings.Join(slices.Sorted(maps.Values(k.hosts)), "")
	// A pod must never read the file while it is empty, so it is padded instead of truncated.
	f, err := os.OpenFile(filepath.Join(k.dir, "hosts"), os.O_WRONLY|os.O_CREATE, 0o644)
	if err == nil {
		_, err = fmt.Fprintf(f, "%-1024s", text)
		f.Close()
	}
	if err != nil {
		k.t.Error(err)
	}
}

func (k *kubelet) volumeDir(p *pod, name string) string {
	v := p.Spec.Volumes[slices.IndexFunc(p.Spec.Volumes, func(v volume) bool { return v.Name == name })]
	if claim := v.PersistentVolumeClaim.ClaimName; claim != "" {
		return filepath.Join(k.dir, claim)
	}
	return filepath.Join(p.dir, "volumes", name)
}

// updateVolumes writes Secrets and ConfigMaps as a kubelet does: each file is a link through ..data, which it swaps.
func (k *kubelet) updateVolumes(p *pod) error {
	for _, v := range p.Spec.Volumes {
		var object struct{ Data map[string]string }
		var err error
		if v.Secret.SecretName != "" {
			object.Data, err = k.secret(v.Secret.SecretName)
		} else if v.ConfigMap.Name != "" {
			err = k.api("GET", "/configmaps/"+v.ConfigMap.Name, "", &object)
		}
		if err != nil {
			return err
		}
		if old, ok := p.projected[v.Name]; ok && maps.Equal(old, object.Data) {
			continue
		}
		p.projected[v.Name] = object.Data
		dir, group := k.volumeDir(p, v.Name), p.Spec.SecurityContext.FSGroup
		if err := do(fmt.Sprintf("mkdir -p %[1]s; chgrp %d %[1]s; chmod 2775 %[1]s", dir, group)); err != nil {
			return err
		}
		if v.PersistentVolumeClaim.ClaimName != "" {
			err = os.MkdirAll(filepath.Join(dir, "lost+found"), 0o700)
		} else if object.Data != nil {
			err = project(dir, object.Data)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func project(dir string, files map[string]string) error {
	version, err := os.MkdirTemp(dir, "..")
	for name, text := range files {
		err = cmp.Or(err, os.WriteFile(filepath.Join(version, name), []byte(text), 0o440))
	}
	if err != nil {
		return err
	}
	return do(fmt.Sprintf(`cd %s; v=%s; old=$(readlink ..data || true)
		chmod 755 $v; ln -s $v ..next; mv -T ..next ..data; rm -rf $old
		for f in $(ls $v); do [ -L $f ] || ln -s ..data/$f $f; done`, dir, filepath.Base(version)))
}

func (k *kubelet) startContainer(p *pod, spec container) error {
	img := k.images[spec.Image]
	if img == nil {
		return fmt.Errorf("there is no image %s", spec.Image)
	}
	dir := filepath.Join(p.dir, spec.Name)
	c := &process{container: spec, pod: p, root: filepath.Join(dir, "root"), exited: make(chan error, 1)}
	// Linux refuses an upper directory that is on an overlay itself, as all files of a CI job's container are.
	script := fmt.Sprintf(`mkdir -p %[1]s; mount -t tmpfs none %[1]s; cd %[1]s; mkdir up work root
		mount -t overlay none -o lowerdir=%s,upperdir=up,workdir=work root
		mkdir -p root/proc root/etc; mount --bind /proc root/proc
		touch root/etc/hosts; mount --bind %s/hosts root/etc/hosts`, dir, img.root, k.dir)
	for _, m := range spec.VolumeMounts {
		if m.SubPath == "" {
			script += "\nmkdir -p root" + m.MountPath
		}
		mode := map[bool]string{true: "ro", false: "rw"}[m.ReadOnly]
		script += fmt.Sprintf("\nmount -o bind,%s %s/%s root%s", mode, k.volumeDir(p, m.Name), m.SubPath, m.MountPath)
	}
	if err := do(script + "\nmount -o remount,bind,ro root"); err != nil {
		return err
	}

	fields := map[string]string{
		"metadata.name": p.Metadata.Name, "status.podIP": p.address,
		"metadata.labels['topology.kubernetes.io/zone']": "zone-of-" + p.Metadata.Name,
	}
	var earlier []string
	c.env = slices.Clone(img.env)
	for _, e := range spec.Env {
		value := cmp.Or(fields[e.ValueFrom.FieldRef.FieldPath], strings.NewReplacer(earlier...).Replace(e.Value))
		earlier = append(earlier, "$("+e.Name+")", value)
		c.env = append(c.env, e.Name+"="+value)
	}
	log, err := os.OpenFile(filepath.Join(k.dir, p.Metadata.Name+".log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	c.cmd = c.command(slices.Concat(img.entrypoint, spec.Args)...)
	c.cmd.Stdout, c.cmd.Stderr = log, log
	if err := c.cmd.Start(); err != nil {
		return err
	}
	go func() { c.exited <- c.cmd.Wait() }()
	p.processes = append(p.processes, c)
	return nil
}

// command runs in the container, as its user.
func (c *process) command(args ...string) *exec.Cmd {
	s := c.pod.Spec.SecurityContext
	chroot, _ := exec.LookPath("chroot") // the container's PATH has none
	cmd := exec.Command("nsenter", append([]string{"--net=/run/netns/" + c.pod.Metadata.Name, chroot,
		fmt.Sprintf("--userspec=%d:%d", s.RunAsUser, s.FSGroup), c.root}, args...)...)
	cmd.Env = c.env
	return cmd
}

// started reports whether the next container may start. A real kubelet restarts a container whose hook has failed.
func (c *process) started() bool {
	return c.probe(c.Lifecycle.PostStart) == nil && c.probe(c.StartupProbe) == nil
}

func (c *process) probe(of probe) error {
	if command := of.Exec.Command; command != nil {
		return c.command(command...).Run()
	}
	get := of.HTTPGet
	if get.Path == "" {
		return nil
	}
	if get.Port == "http" {
		get.Port = 8080
	}
	reply, err := insecureClient.Get(fmt.Sprintf("%s://%s:%v%s", get.Scheme, c.pod.address, get.Port, get.Path))
	if err != nil {
		return err
	}
	defer reply.Body.Close()
	if reply.StatusCode != http.StatusOK {
		return errors.New(reply.Status)
	}
	return nil
}
