package sys

import (
	"bufio"
	"bytes"
	"io/fs"
	"os"
	"path"
	"runtime"
	"strconv"
	"strings"
)

// Machine reads the files in which Linux tells it. Where one is missing, what it would tell is unknown, and bounds
// nothing.
type Machine struct{ files fs.FS }

// This gives the machine that the process runs on.
func This() Machine { return Machine{os.DirFS("/")} }

// MachineIn returns a machine that reads its files from another root, for tests.
func MachineIn(root fs.FS) Machine { return Machine{root} }

// Memory is bytes in use, without what the kernel gives back when it is asked, and how many there may be.
type Memory struct{ Used, Total uint64 }

// Disk is bytes of a disk: how many it has, how many are in use, and how many this process may still write.
type Disk struct{ Total, Used, Free uint64 }

func (m Memory) share() float64 { return float64(m.Used) / float64(m.Total) }

// Memory gives that of the computer, or of a control group around the process that is fuller. ok: it is known.
func (m Machine) Memory() (fullest Memory, ok bool) {
	all := m.groupMemories()
	info := m.table("proc/meminfo")
	if total := info["MemTotal"]; total > 0 {
		all = append(all, Memory{Used: 1024 * (total - min(info["MemAvailable"], total)), Total: 1024 * total})
	}
	for _, one := range all {
		if !ok || one.share() > fullest.share() {
			fullest, ok = one, true
		}
	}
	return fullest, ok
}

// MemoryLimit gives the smallest bound of the control groups around the process that is below what the computer has.
// ok: there is one.
func (m Machine) MemoryLimit() (limit uint64, ok bool) {
	limit = 1024 * m.table("proc/meminfo")["MemTotal"]
	if limit == 0 {
		limit = unlimited
	}
	for _, one := range m.groupMemories() {
		if one.Total < limit {
			limit, ok = one.Total, true
		}
	}
	return limit, ok
}

// Processors gives how many processors the process may keep busy: those that it may run on, or the part of them that
// is its control group's quota. What GOMAXPROCS makes of a quota is rounded up, to two at least.
func (m Machine) Processors() float64 {
	n := float64(min(runtime.NumCPU(), runtime.GOMAXPROCS(0)))
	for _, dir := range m.groups("cpu") {
		quota, period := uint64(0), uint64(0)
		if f := strings.Fields(m.text(dir + "/cpu.max")); len(f) == 2 { // "max 100000": no quota
			quota, period = number(f[0]), number(f[1])
		} else {
			quota = number(m.text(dir + "/cpu.cfs_quota_us")) // -1: none
			period = number(m.text(dir + "/cpu.cfs_period_us"))
		}
		if quota > 0 && period > 0 {
			n = min(n, float64(quota)/float64(period))
		}
	}
	return n
}

// unlimited is more than any computer has: version 1 of control groups says so with a number near 2^63.
const unlimited = uint64(1) << 60

func (m Machine) groupMemories() (all []Memory) {
	for _, dir := range m.groups("memory") {
		limit, current, cache := "/memory.max", "/memory.current", "inactive_file"
		if m.text(dir+limit) == "" { // version 1
			limit, current, cache = "/memory.limit_in_bytes", "/memory.usage_in_bytes", "total_inactive_file"
		}
		total, used := number(m.text(dir+limit)), number(m.text(dir+current))
		if total > 0 && total < unlimited {
			all = append(all, Memory{Used: used - min(m.table(dir + "/memory.stat")[cache], used), Total: total})
		}
	}
	return all
}

const cgroups = "sys/fs/cgroup"

// groups gives the directories of the control groups around the process that bound a resource, from its own one up.
// In a container the path that the process is told may be one of the host's, which is not there; its own group is
// then at the top.
func (m Machine) groups(controller string) (dirs []string) {
	for line := range strings.Lines(m.text("proc/self/cgroup")) { // 0::/path, or 4:cpu,cpuacct:/path
		part := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(part) != 3 {
			continue
		}
		top := ""
		switch {
		case part[0] == "0" && part[1] == "":
			top = cgroups
		case strings.Contains(","+part[1]+",", ","+controller+","):
			top = cgroups + "/" + controller
		default:
			continue
		}
		for at := path.Clean("/" + part[2]); ; at = path.Dir(at) {
			dirs = append(dirs, path.Clean(top+at))
			if at == "/" {
				break
			}
		}
	}
	return dirs
}

func (m Machine) text(name string) string {
	b, err := fs.ReadFile(m.files, name)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

// number reads a number; anything else, "max" too, is 0.
func number(s string) uint64 {
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// table reads lines of a name and a number, with or without a colon between them and a unit behind.
func (m Machine) table(name string) map[string]uint64 {
	out := map[string]uint64{}
	for lines := bufio.NewScanner(bytes.NewReader([]byte(m.text(name)))); lines.Scan(); {
		if f := strings.Fields(lines.Text()); len(f) >= 2 {
			out[strings.TrimSuffix(f[0], ":")] = number(f[1])
		}
	}
	return out
}
