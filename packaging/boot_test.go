//go:build linux

package packaging

import (
	"errors"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A machine finishes booting although its node waits for peers. Afterwards, a restart waits for the node again.
func TestBootWithoutPeers(t *testing.T) {
	n := boot(t, "a")
	n.put("a", deb(t, "v1.0.0"), "")
	n.on("a", "dpkg -i drover_1.0.0_*.deb")
	n.on("a", `sed -i '/^\[gossip\]/,/^key = /d' /etc/drover/node.toml`) // on loopback
	n.on("a", "echo DROVER_RAFT_BOOTSTRAP_EXPECT=3 >/etc/default/drover && systemctl enable drover")

	a := n.computers[0]
	a.powerOff()
	a.start("multi-user.target")
	a.awaitBoot(n)
	await := func(line, pattern string) {
		eventually(t, line+" says "+pattern, func() error {
			if out, _ := n.try("a", line); !regexp.MustCompile(pattern).MatchString(out) {
				return errors.New(out)
			}
			return nil
		})
	}
	await("systemctl is-system-running", "^(running|degraded)")
	n.on("a", "systemctl is-active multi-user.target")
	await("systemctl status drover", `(?s)active \(running\).*Status: "waiting: `)
	n.on("a", "! drover ready && systemctl reload drover")

	n.on("a", "systemctl restart --no-block drover")
	await("systemctl status drover", `(?s)activating \(start\).*Status: "waiting: `)
}

// Every program that the unit runs is Drover's, or belongs to a package that is essential or a dependency.
func TestPackageDependsOnWhatItsUnitRuns(t *testing.T) {
	if _, err := exec.LookPath("dpkg-query"); err != nil {
		t.Skip("needs dpkg")
	}
	unit, err := os.ReadFile("drover.service")
	require.NoError(t, err)
	control, err := os.ReadFile("deb/control")
	require.NoError(t, err)
	depends := strings.Split(string(regexp.MustCompile(`(?m)^Depends: (.*)`).FindSubmatch(control)[1]), ", ")
	for _, match := range regexp.MustCompile(`(?m)^Exec\w+=[-+@:!]*(\S+)`).FindAllStringSubmatch(string(unit), -1) {
		program := match[1]
		if program == "/usr/bin/drover" {
			continue
		}
		out, _ := exec.Command("dpkg-query", "--search", program, "/usr"+program).Output() // one of them is listed
		owner := regexp.MustCompile(`(?m)^([^ :]+): /`).FindSubmatch(out)
		require.NotNil(t, owner, "no installed package has %s", program)
		essential, err := exec.Command("dpkg-query", "--show", "--showformat=${Essential}", string(owner[1])).Output()
		require.NoError(t, err)
		if string(essential) != "yes" {
			assert.Contains(t, depends, string(owner[1]), program)
		}
	}
}
