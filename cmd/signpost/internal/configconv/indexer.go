package configconv

import (
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/cmd/signpost/internal/storetheindex"
	"github.com/signpost-index/signpost/indexer"
)

// PollSetting is a polling flag of the indexer with the value that storetheindex used.
type PollSetting struct {
	Flag           string
	Value, Default time.Duration
}

// PollSettings returns the polling flags of the indexer with the values in d.
func PollSettings(d storetheindex.Discovery) []PollSetting {
	return []PollSetting{
		{cliflag.PollInterval, time.Duration(d.PollInterval), indexer.DefaultPollInterval},
		{cliflag.PollRetry, time.Duration(d.PollRetryAfter), indexer.DefaultPollRetry},
		{cliflag.DeactivateAfter, time.Duration(d.DeactivateAfter), indexer.DefaultDeactivateAfter},
		{cliflag.RemoveAfter, time.Duration(d.PollStopAfter), indexer.DefaultRemoveAfter},
	}
}

// StoredRules converts the policy of storetheindex to the policy that the Signpost indexer stores.
//
// By default, storetheindex lets anyone publish for any provider, and therefore also remove that provider's content.
// StoredRules turns this permission off, and the operator can turn it on again with --any-publisher. If the permission
// has exceptions, StoredRules keeps it, because the flag cannot express exceptions.
func StoredRules(policy storetheindex.Policy) admin.Policy {
	rules := policy.Rules()
	rules.Publish = rules.Publish && len(rules.PublishExcept) > 0
	return rules
}

// IsDefaultPolicy reports whether rules are those of a new indexer.
func IsDefaultPolicy(rules admin.Policy) bool {
	return rules.Allow && !rules.Publish && len(rules.AllowExcept)+len(rules.PublishExcept)+len(rules.Publishers) == 0
}
