package cli

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
)

// notifyEvery is how often the service manager may hear something new.
const notifyEvery = 250 * time.Millisecond

// exitMargin is more than a node takes beyond shutdown_timeout.
const exitMargin = 15 * time.Second

// notifySystemd tells systemd how a node is doing, if systemd has asked for it (Type=notify). `systemctl start` then
// returns once the node serves, and `systemctl status` shows what it waits for. While the machine boots, startup
// completes at once, because the boot would otherwise wait for this node's peers. A stop may take
// shutdownTimeout, whatever TimeoutStopSec says.
func notifySystemd(ctx context.Context, log *slog.Logger, waiting func() string, shutdownTimeout time.Duration) {
	if os.Getenv("NOTIFY_SOCKET") == "" {
		return
	}
	tellProgress(ctx, isBooting(os.Getenv("SYSTEM_STATE")), shutdownTimeout, waiting, func(state string) {
		if _, err := daemon.SdNotify(false, state); err != nil {
			log.Warn("cannot notify systemd of this node's status", "error", err)
		}
	})
}

// isBooting interprets the output of `systemctl is-system-running`, which packaging/drover.service passes on.
func isBooting(state string) bool { return state == "initializing" || state == "starting" }

// tellProgress tells each change of what a node waits for, and, once ctx has ended, that it stops. It tells that
// startup is complete when the node first waits for nothing, or at once if the machine is booting.
func tellProgress(
	ctx context.Context, booting bool, shutdownTimeout time.Duration, waiting func() string, tell func(state string),
) {
	tick := time.NewTicker(notifyEvery)
	defer tick.Stop()
	last, ready := "", false
	for {
		status, missing := "serving", waiting()
		if missing != "" {
			status = "waiting: " + missing
		}
		if !ready && (booting || missing == "") {
			ready = true
			tell(daemon.SdNotifyReady)
		}
		if status != last {
			last = status
			tell("STATUS=" + status)
		}
		select {
		case <-ctx.Done():
			tell(fmt.Sprintf("%s\nSTATUS=handing shards to other nodes\nEXTEND_TIMEOUT_USEC=%d",
				daemon.SdNotifyStopping, (shutdownTimeout + exitMargin).Microseconds()))
			return
		case <-tick.C:
		}
	}
}
