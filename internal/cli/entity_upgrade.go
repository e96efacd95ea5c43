package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// upgradeRetryFor is how long an upgrade repeats a request that fails, as it may during a failover or a restart.
const upgradeRetryFor = time.Minute

const upgradeLogEvery = 5 * time.Second

func newEntityUpgradeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "upgrade TYPE [ID]",
		Short: "Store the upgraded states and entries of a type",
		Long: `Run the present code's upgrades, defaults and migration over the entities of a type, or one of them,
and store the results, so that indexes and feeds agree with reads. Finish the deployment first.

--dry-run runs the same code and stores nothing. Both count the states of each version.
--shadow is a dry run with the code of the service's shadow: use it before a one-way swap.

An entity whose upgrade fails is listed and left alone, and the exit code is 1. Repeating the command
resumes it. Each run has its own name, and prints the command that undoes it if the type keeps a
history. Requires the admin token.`,
		Example: `  drover entity upgrade ticket --shadow
  drover entity upgrade ticket
  drover entity upgrade ticket t1`,
		Args: command.Wants("TYPE", "[ID]"),
	}
	var r spec.UpgradeEntitiesRequest
	cmd.Flags().StringVar(&r.Prefix, "prefix", "", "only entities whose ID begins with this `text`")
	cmd.Flags().StringVar(&r.After, "after", "", "skip to the `cursor` that an interrupted upgrade has printed")
	cmd.Flags().StringVar(&r.Run, "run", "", "continue the run with this `name`, so that one revert undoes all of it")
	cmd.Flags().BoolVar(&r.Shadow, "shadow", false, "make a dry run with the code of the service's shadow")
	flags, dryRun := addEntityFlags(cmd), dryRunFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) (err error) {
		r.Type, r.DryRun = sharding.TypeName(args[0]), *dryRun || r.Shadow
		run := &upgradeRun{bulkRun: newBulkRun(cmd, "upgrade", r.DryRun, *flags.asJSON), client: c, request: r}
		defer run.meter.show.End()
		switch usage := command.UsageOf(cmd); {
		case r.Type == "":
			return errNoTypeName
		case cmd.Flags().Changed("prefix") && r.Prefix == "":
			return usage("--prefix is empty")
		case len(args) > 1 && r.Prefix+r.After != "":
			return usage("--prefix and --after cannot be given with an ID")
		case len(args) == 1:
			err = run.all()
		default:
			var id string
			id, err = entityID(cmd, c, args[0], args[1])
			if err == nil {
				run.name()
				err = run.one(id, "")
			}
			if err == nil && run.rejected+run.total.Upgraded+run.total.Unchanged == 0 {
				err = command.WithHint(fmt.Errorf("%s %s has no state", r.Type, spec.NameOf("", id).Shown()),
					"check the ID with drover entity list "+args[0])
			}
		}
		if err != nil {
			return err
		}
		return run.summarize()
	})
}

// upgradeRun follows an upgrade through the pages of a type, and through the entries of large entities.
type upgradeRun struct {
	*bulkRun
	client   *client.Client
	request  spec.UpgradeEntitiesRequest // After is the first page that is not complete
	total    spec.UpgradedView           // only its counts
	rejected int
	begun    bool         // a node has taken a request
	states   atomic.Int64 // that the run covers; 0 until they are counted
	logged   time.Time    // when progress was first drawn or last printed
}

// name names a run that writes.
func (u *upgradeRun) name() {
	if !u.dryRun && u.request.Run == "" {
		u.request.Run = time.Now().UTC().Format("20060102T150405-") + rand.Text()[:4]
	}
}

// count finds the total for the progress line. The run does not wait for it, and does without after an error.
func (u *upgradeRun) count(ctx context.Context, r spec.StateVersionsRequest) {
	v, _ := client.Call(ctx, u.client, spec.StateVersions, r)
	states := 0
	for _, c := range v.Versions {
		states += c.States
	}
	u.states.Store(int64(states))
}

// showProgress draws a line on a terminal, and elsewhere prints one every few seconds.
func (u *upgradeRun) showProgress() {
	done := fmt.Sprint(u.total.Upgraded + u.total.Unchanged + u.rejected)
	if states := u.states.Load(); states > 0 {
		done += fmt.Sprint(" of ", states)
	}
	line := fmt.Sprintf("upgrade: %s entities: %s", done, u.counts())
	u.meter.at(func() string { return line })
	if !u.meter.show.OnTerminal() && time.Since(u.logged) >= upgradeLogEvery {
		u.logged = time.Now()
		fmt.Fprintln(u.cmd.ErrOrStderr(), "drover:", line)
	}
}

func (u *upgradeRun) undo() string {
	runs := "the run"
	if u.request.Run == "" {
		runs += ", and may undo earlier runs too"
	}
	return fmt.Sprintf("if the type keeps a history, this undoes %s: drover entity revert %s --written-by %s",
		runs, u.request.Type, keeper.UpgradeRelease(u.request.Run))
}

func (u *upgradeRun) all() (err error) {
	r := &u.request
	r.Prefix, err = idPrefix(u.cmd, u.client, spec.ListRequest{Type: r.Type, Prefix: r.Prefix})
	if err == nil {
		u.name()
	}
	counting, stop := context.WithCancel(u.cmd.Context())
	defer stop()
	if r.After == "" {
		go u.count(counting, spec.StateVersionsRequest{Type: r.Type, Prefix: r.Prefix})
	}
	for err == nil {
		var page spec.UpgradedView
		page, err = u.step(func(ctx context.Context) (spec.UpgradedView, error) {
			return client.Call(ctx, u.client, spec.UpgradeEntities, *r)
		})
		for i := 0; err == nil && i < len(page.Unfinished); i++ {
			e := page.Unfinished[i]
			id, _ := url.PathUnescape(e.EscapedID) // the node has escaped it
			err = u.one(id, e.From)
		}
		if err == nil && page.Next == "" {
			return nil
		} else if err == nil {
			r.After = page.Next
		}
	}
	if r.After == "" || !u.begun {
		return err
	}
	flags := "--after " + r.After
	if r.Run != "" {
		flags = "--run " + r.Run + " " + flags
	}
	return fmt.Errorf("the upgrade has stopped, and %s resumes it: %w", flags, err)
}

func (u *upgradeRun) one(id, from string) error {
	r := spec.UpgradeEntityRequest{Type: u.request.Type, ID: id, DryRun: u.dryRun, From: from}
	r.Shadow, r.Run = u.request.Shadow, u.request.Run
	for {
		v, err := u.step(func(ctx context.Context) (spec.UpgradedView, error) {
			return client.Call(ctx, u.client, spec.UpgradeEntity, r)
		})
		if err != nil || len(v.Unfinished) == 0 {
			return err
		}
		r.From = v.Unfinished[0].From
	}
}

// step makes a request, and adds its reply to the totals. Once the upgrade has begun, it waits out an outage.
func (u *upgradeRun) step(call func(context.Context) (spec.UpgradedView, error)) (spec.UpgradedView, error) {
	ctx, began := u.cmd.Context(), time.Now()
	v, err := call(ctx)
	u.begun = u.begun || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)
	for u.begun && isOutage(err) && time.Since(began) < upgradeRetryFor {
		select {
		case <-ctx.Done():
			return v, err
		case <-time.After(time.Second):
		}
		v, err = call(ctx)
	}
	if err != nil {
		return v, err
	}
	t := &u.total
	u.begun, u.rejected = true, u.rejected+len(v.Rejected)
	t.Upgraded, t.Unchanged, t.Entries = t.Upgraded+v.Upgraded, t.Unchanged+v.Unchanged, t.Entries+v.Entries
	for _, counts := range v.Versions {
		t.AddVersion(counts)
	}
	for _, rejected := range v.Rejected {
		u.meter.show.End()
		if err := u.printChange(rejected); err != nil {
			return v, err
		}
	}
	if v.Next != "" || len(v.Unfinished) > 0 || !u.logged.IsZero() {
		if u.logged.IsZero() && !u.dryRun { // the run may be interrupted
			fmt.Fprintln(u.cmd.ErrOrStderr(), "drover:", u.undo())
		}
		u.showProgress()
		u.logged = cmp.Or(u.logged, time.Now())
	}
	return v, nil
}

// isOutage is mayPass for a request that can be repeated even if it may have taken effect.
func isOutage(err error) bool {
	if refusal, ok := errors.AsType[*client.Error](err); ok {
		return refusal.Status >= http.StatusInternalServerError
	}
	return err != nil
}

func (u *upgradeRun) counts() string {
	t := u.total
	return fmt.Sprintf("%d upgraded, %d unchanged, %d rejected; entries changed: %d",
		t.Upgraded, t.Unchanged, u.rejected, t.Entries)
}

// summarize prints the totals, and fails if the upgrade is incomplete.
func (u *upgradeRun) summarize() error {
	u.meter.show.End()
	t, lines, remaining := u.total, []string{dryRunNote(u.dryRun) + u.counts()}, 0
	for _, v := range t.Versions {
		lines = append(lines, fmt.Sprintf("version %d: %s before, %d after",
			v.Version, command.Counted(v.Before, "state"), v.After))
		remaining += min(v.After, 1)
	}
	summary := map[string]any{
		"totals": map[string]int{
			"upgraded": t.Upgraded, "unchanged": t.Unchanged, "rejected": u.rejected, "entries": t.Entries,
		},
		"versions": append([]spec.StateVersionView{}, t.Versions...),
	}
	if !u.dryRun && t.Upgraded+t.Entries+u.rejected > 0 {
		summary["release"], lines = keeper.UpgradeRelease(u.request.Run), append(lines, u.undo())
	}
	err := u.print(summary, strings.Join(lines, "\n"))
	if err == nil && t.Entries > 0 && !u.request.Shadow {
		err = tellWarnings(u.cmd, u.rollbackWarnings())
	}
	repeat := "run the same command again"
	if u.request.Run != "" {
		repeat += " with --run " + u.request.Run
	}
	switch {
	case err != nil:
		return err
	case u.rejected > 0:
		return command.WithHint(errors.New("the upgrade is incomplete: some entities have rejected it"),
			"fix the causes that are listed, then "+repeat)
	case remaining > 1:
		return command.WithHint(errors.New("the upgrade is incomplete: code of several versions has run it"),
			"finish the deployment, then "+repeat)
	}
	return nil
}

// rollbackWarnings says so if nothing keeps the previous release from misreading changed entries.
func (u *upgradeRun) rollbackWarnings() []string {
	v, _ := client.Call(u.cmd.Context(), u.client, spec.Services, spec.None{}) // the upgrade itself has succeeded
	for _, s := range v.Services {
		if s.Type == u.request.Type && s.Previous != nil && s.Previous.Version == s.Active.Version {
			return []string{fmt.Sprintf("the previous release also has state version %d, so a rollback would not be "+
				"refused: raise the version, unless that release reads the new entries", s.Active.Version)}
		}
	}
	return nil
}
