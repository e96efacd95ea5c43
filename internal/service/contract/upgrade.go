package contract

// UpgradeAnswer names the turn in which an operator's upgrade takes one step. It is an answer, so no caller can send
// it, and a library that does not know it fails only that turn. Its message is an UpgradeStep, and its reply lists the
// collections whose entries the code upgrades.
const UpgradeAnswer = "$drover.upgrade"

// UpgradeStep selects the entries that a step upgrades, besides the state. It may select none.
type UpgradeStep struct {
	Collection string   `json:"collection"`
	Keys       []string `json:"keys"`
}
