package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/service/deploy"
	"github.com/droverhq/drover/internal/testkit/seeded"
)

// walletSteps are what callers and operators do to a wallet. A step that is listed twice is twice as likely.
var walletSteps = []walletStep{
	{"add", (*walletModel).add},
	{"add", (*walletModel).add},
	{"add", (*walletModel).add},
	{"delete", (*walletModel).deleteAndLookUp},
	{"put", (*walletModel).put},
	{"import", (*walletModel).importEdited},
	{"import null", (*walletModel).importNull},
	{"revert --to", (*walletModel).revertToTime},
	{"revert --written-by", (*walletModel).revertRelease},
	{"revert --number", (*walletModel).undelete},
	{"upgrade", (*walletModel).upgrade},
	{"upgrade", (*walletModel).upgrade},
	{"purge", (*walletModel).purge},
	{"rebuild", (*walletModel).rebuild},
}

func (w *walletModel) add(ctx context.Context) (string, error) { return w.commands(ctx, false) }

// repair runs an operation that must lead to a state, unless it is refused. That includes the outcome "unchanged".
func (w *walletModel) repair(by string, want modelState, operation func() (outcome string, err error)) (string, error) {
	write := modelWrite{modelState: want, by: by, began: time.Now(), acknowledged: never}
	outcome, err := operation()
	switch {
	case err != nil:
		w.writes = append(w.writes, write)
	case slices.Contains([]string{"created", "replaced", "reverted", "purged"}, outcome),
		outcome == "unchanged" && want != w.present(): // the node may have retried it
		write.acknowledged = time.Now()
		w.writes = append(w.writes, write)
	}
	return outcome, err
}

// change calls an operation on one entity. It turns a refusal into an outcome.
func change[Request any](
	ctx context.Context, api *client.Client, op spec.Op[Request, spec.ChangeView], r Request,
) (string, error) {
	v, err := client.Call(ctx, api, op, r)
	if e, ok := errors.AsType[*client.Error](err); ok && e.Status < http.StatusInternalServerError {
		return "refused", nil
	}
	return v.Outcome, err
}

// edit returns a new state in the unit of the stored version, as an operator who has read that state would write it.
func (w *walletModel) edit() (json.RawMessage, modelState) {
	state := simWallet{Stamp: w.s.model.newStamp(), Amount: 1 + seeded.N[int64](99)}
	text, _ := json.Marshal(state) // two integers
	return text, modelState{state.Stamp, state.Amount * centsPerUnit(w.stored.Version), w.present().Orders}
}

// version returns that of the stored state, or often none. An upgrade that is due must run in both cases.
func (w *walletModel) version() int { return w.stored.Version * seeded.N(2) }

func (w *walletModel) put(ctx context.Context) (string, error) {
	if !w.stored.Exists {
		return "", errSkipped
	}
	text, want := w.edit()
	r := spec.PutRequest{Type: walletType, ID: w.id, State: text, Version: w.version(), IfMatch: w.stored.ETag}
	return w.repair("put", want, func() (string, error) { return change(ctx, w.api(), spec.PutState, r) })
}

func (w *walletModel) importEdited(ctx context.Context) (string, error) {
	if !w.stored.Exists {
		return "", errSkipped
	}
	text, want := w.edit()
	return w.repair("import", want, func() (string, error) { return w.importLine(ctx, text) })
}

// importNull imports what jq writes for a missing field.
func (w *walletModel) importNull(ctx context.Context) (string, error) {
	outcome, err := w.importLine(ctx, json.RawMessage("null"))
	if err != nil {
		return "", errSkipped
	}
	if outcome != "refused" {
		w.failf("the import of null has the outcome %s", outcome)
	}
	return outcome, nil
}

func (w *walletModel) importLine(ctx context.Context, state json.RawMessage) (string, error) {
	line := fmt.Appendf(nil, `{"id":%q,"state":%s,"etag":%q}`, w.id, state, w.stored.ETag)
	if version := w.version(); version != 0 {
		line = fmt.Appendf(line[:len(line)-1], `,"version":%d}`, version)
	}
	v, err := w.api().Import(ctx, spec.ImportRequest{Type: walletType}, bytes.NewReader(line))
	switch {
	case v.Created+v.Replaced > 0:
		return "replaced", err
	case v.Unchanged > 0:
		return "unchanged", err
	}
	return "refused", err
}

// sincePurge returns the writes that the history may know.
func (w *walletModel) sincePurge() []modelWrite { return w.writes[w.purged:] }

// revertToTime picks the time of some write. The wallet must get exactly the state that it had then.
func (w *walletModel) revertToTime(ctx context.Context) (string, error) {
	writes := w.sincePurge()
	i := len(writes) - 1 - seeded.N(min(len(writes), 8))
	at := writes[i].written.Truncate(time.Millisecond)
	isLater := func(x modelWrite) bool { return x.written.Truncate(time.Millisecond).After(at) }
	for _, x := range writes[i+1:] {
		if !isLater(x) { // the time is unknown, or stands for several states
			return "", errSkipped
		}
	}
	if at.IsZero() || writes[i].Stamp == 0 {
		return "", errSkipped
	}
	r := spec.RevertRequest{Type: walletType, ID: w.id, To: at.Format(time.RFC3339Nano)}
	return w.revert(ctx, writes[i].modelState, r)
}

func (w *walletModel) revert(ctx context.Context, want modelState, r spec.RevertRequest) (string, error) {
	return w.repair("revert", want, func() (string, error) { return change(ctx, w.api(), spec.Revert, r) })
}

// revertRelease undoes the release of the last write, unless a revert has followed its first one.
func (w *walletModel) revertRelease(ctx context.Context) (string, error) {
	writes := w.sincePurge()
	release := writes[len(writes)-1].by
	first := slices.IndexFunc(writes, func(x modelWrite) bool { return x.by == release })
	isRevert := func(x modelWrite) bool { return x.by == "revert" }
	isRelease := len(release) == len(releaseName(0))
	if !isRelease || first == 0 || writes[first-1].Stamp == 0 || slices.ContainsFunc(writes[first:], isRevert) {
		return "", errSkipped
	}
	r := spec.RevertRequest{Type: walletType, ID: w.id, WrittenBy: release}
	return w.revert(ctx, writes[first-1].modelState, r)
}

// deleteAndLookUp requires that the history has the last state before a deletion.
func (w *walletModel) deleteAndLookUp(ctx context.Context) (string, error) {
	before := len(w.writes)
	outcome, err := w.commands(ctx, true)
	deletion := slices.IndexFunc(w.writes[before:], func(x modelWrite) bool { return x.Stamp == 0 })
	if err != nil || deletion < 0 || w.s.model.incomplete {
		return outcome, err
	}
	want := w.writes[before+deletion-1].modelState
	if number, err := w.findInHistory(ctx, want); err == nil && number == 0 {
		w.failf("its history lacks the deleted state %+v", want)
	}
	return outcome, nil
}

// findInHistory returns the number of a saved state, or 0.
func (w *walletModel) findInHistory(ctx context.Context, state modelState) (uint64, error) {
	v, err := client.Call(ctx, w.api(), spec.History, spec.HistoryRequest{Type: walletType, ID: w.id})
	for _, saved := range v.States {
		if saved.Number != 0 && saved.Exists && decodeWallet(saved.State, saved.Version, state.Orders) == state {
			return saved.Number, nil
		}
	}
	return 0, err
}

// undelete brings back the state before the last deletion. That must not overwrite a wallet which was created again.
func (w *walletModel) undelete(ctx context.Context) (string, error) {
	writes := w.sincePurge()
	i := len(writes) - 1
	for i > 0 && writes[i].Stamp != 0 {
		i--
	}
	if i == 0 || slices.ContainsFunc(writes[i:], func(x modelWrite) bool { return x.by == "revert" }) {
		return "", errSkipped
	}
	want, recreated := writes[i-1].modelState, w.stored.Exists
	number, err := w.findInHistory(ctx, want)
	if err != nil || number == 0 {
		return "", errSkipped
	}
	outcome, err := w.revert(ctx, want, spec.RevertRequest{Type: walletType, ID: w.id, Number: number})
	if recreated && outcome == "reverted" {
		w.failf("a revert to state %d has overwritten the wallet that was created again", number)
	}
	return outcome, err
}

// upgrade must leave the wallet as reads show it, and store all of it in the version that it reports.
func (w *walletModel) upgrade(ctx context.Context) (string, error) {
	var v spec.UpgradedView
	outcome, err := w.repair("upgrade", w.present(), func() (_ string, err error) {
		v, err = client.Call(ctx, w.api(), spec.UpgradeEntity, spec.UpgradeEntityRequest{Type: walletType, ID: w.id})
		switch {
		case v.Upgraded > 0 || v.Entries > 0:
			return "replaced", err
		case v.Unchanged > 0:
			return "unchanged", err
		}
		return "refused", err
	})
	isCents := func(s spec.StateVersionView) bool { return s.Version == 2 && s.After > 0 }
	if err != nil || v.Upgraded+v.Unchanged == 0 || !slices.ContainsFunc(v.Versions, isCents) {
		return outcome, err
	}
	if stored, _, err := w.inspect(ctx, w.api()); err == nil && stored.Version != 2 {
		w.failf("an upgrade has left version %d", stored.Version)
	}
	r := spec.EntriesRequest{Type: walletType, ID: w.id, Collection: walletOrders.Name}
	page, _ := client.Call(ctx, w.api(), spec.Entries, r) // after an error, there is nothing to check
	for _, e := range page.Entries {
		var o storedOrder
		if json.Unmarshal(e.Value, &o) != nil || o.Cents != 100*o.Euros {
			w.failf("an upgrade has left the entry %s", e.Value)
		}
	}
	return outcome, nil
}

// purge must leave neither a state nor a history.
func (w *walletModel) purge(ctx context.Context) (string, error) {
	if seeded.N(3) > 0 { // so that histories grow
		return "", errSkipped
	}
	r := spec.PurgeRequest{Type: walletType, ID: w.id, AcceptDataLoss: true}
	w.purges = append(w.purges, modelWrite{began: time.Now(), acknowledged: never})
	outcome, err := w.repair("purge", modelState{}, func() (string, error) {
		return change(ctx, w.api(), spec.Purge, r)
	})
	if err != nil || outcome != "purged" {
		return outcome, err
	}
	w.purged, w.purges[len(w.purges)-1].acknowledged = len(w.writes)-1, time.Now()
	v, err := client.Call(ctx, w.api(), spec.History, spec.HistoryRequest{Type: walletType, ID: w.id})
	if err == nil && slices.ContainsFunc(v.States, func(s spec.PastStateView) bool { return s.Exists }) {
		w.failf("a purge has left the history %+v", v.States)
	}
	return outcome, nil
}

// deploy swaps the wallets' service to its next release. It runs beside the faults of an episode, which may make it
// fail, so it is repeated afterwards.
func (s *simulation) deploy(m *simMachine) (wait func()) {
	model := s.model
	if model == nil || model.release == walletReleases-1 || model.deployedIn == s.episodes {
		return func() {}
	}
	model.release, model.deployedIn = model.release+1, s.episodes
	c := deploy.Change{
		Type: walletType, Op: deploy.Swap, Code: protocol.ServiceCode{URL: s.walletURL(model.release)}, OneWay: true,
	}
	swap := func(ctx context.Context) error {
		_, err := m.api.ChangeService(ctx, c, deploy.Upload{})
		return err
	}
	s.afterHealing = append(s.afterHealing, swap)
	return s.operate("deployment of "+releaseName(model.release), swap)
}
