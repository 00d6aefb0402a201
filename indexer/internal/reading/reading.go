// Package reading collects an indexer's facts about a publisher, from which package judge derives the publisher's state.
package reading

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find/deny"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/indexer/internal/policy"
	"github.com/signpost-index/signpost/indexer/internal/replication"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/internal/replicas/judge"
	"github.com/signpost-index/signpost/store"
)

// maxExamined limits the providers of one publisher whose records are read.
const maxExamined = 64

// Reader reports on publishers. It is safe for concurrent use.
type Reader struct {
	Self     peer.ID
	Store    *store.Store
	Policy   *policy.Keeper
	Liveness *liveness.Tracker
	Ingester *ingest.Ingester
	Denylist *deny.List          // may be nil
	Member   *replication.Member // nil unless the indexer shares its logs with a pool

	providers      providerCache
	denylistDigest atomic.Value // of the list that the change log reflects
}

// Of returns the indexer's report about a publisher, or nothing if the indexer has never tried to fetch its chain. If
// provider is not empty, the report omits the obstacles that concern only other providers of the chain.
func (r *Reader) Of(publisher, provider peer.ID) ([]judge.Reading, error) {
	_, assigned := r.Store.Assignment(publisher)
	_, synced := r.Ingester.Status(publisher)
	mark, _, _ := r.Store.Inventory.EstimatedHeight(publisher)
	known := assigned || synced || mark.Defined() || len(r.Store.PublisherAddrs(publisher)) > 0 || r.Liveness.IsGone(publisher)
	if !known || !r.Policy.Responsible(publisher) {
		return nil, nil
	}
	st, err := r.Store.ChainState(publisher)
	if err != nil {
		return nil, err
	}
	return []judge.Reading{{Indexer: r.Self, Frozen: r.Store.Frozen(), PublisherRole: r.role(st, provider, hasWholeChain(st))}}, nil
}

// Role converts a stored role to the indexer's report. The assigner polls all roles, so Role reads records only for
// publishers that have a problem.
func (r *Reader) Role(st store.RoleState) admin.PublisherRole {
	return r.role(st, "", st.Pending == 0 && (st.Multihashes > 0 || hasWholeChain(st)))
}

// role builds a report. If brief is true and there is no obstacle, it leaves Obstacles.Finds empty.
func (r *Reader) role(st store.RoleState, provider peer.ID, brief bool) admin.PublisherRole {
	id := st.Publisher
	role := apiform.PublisherRole(st, r.Ingester.Awaited(id))
	var logErr error
	if r.Member != nil {
		logErr = r.Member.Describe(&role)
	}
	if len(st.Addrs) == 0 && role.Mark == "" && role.Pending == 0 && role.Gaps == 0 {
		if status, _ := r.Ingester.Status(id); len(status.ScanHistory) > 0 && status.ScanHistory[0].Error != "" {
			role.NeverFetched, role.LastError = true, cmp.Or(role.LastError, status.ScanHistory[0].Error)
		}
	}
	contact := r.Liveness.State(id)
	o := admin.Obstacles{
		Blocked:     !r.Policy.Allowed(id) || provider != "" && !r.Policy.Allowed(provider),
		Denied:      r.Policy.Pool().Denies(id),
		Unreachable: role.NeverFetched || liveness.Unanswered(contact),
		Inactive:    contact.Phase == store.PhaseInactive || contact.Phase == store.PhaseRemoved,
		Walking:     st.Walks > 0,
		Retrying:    r.Store.Inventory.Retrying(id),
	}
	o.Responds = role.LastError != "" && !o.Unreachable && !contact.Contact.IsZero()
	if err := r.addContent(&o, st, provider, brief); err != nil || logErr != nil {
		o.Finds, o.Doubt = "", "an indexer cannot read its store"
	}
	role.Obstacles = o
	return role
}

// addContent adds the obstacles that depend on the outcomes of the advertisements and on the stored records.
func (r *Reader) addContent(o *admin.Obstacles, st store.RoleState, provider peer.ID, brief bool) error {
	providers, err := r.providersOf(st.Publisher, provider)
	if err != nil {
		return err
	}
	counts := slices.DeleteFunc(r.Store.Rejections.Counts(st.Publisher), func(c rejected.Count) bool {
		return provider != "" && c.Provider != "" && c.Provider != provider
	})
	orphaned := len(providers) == 0 && st.Multihashes > 0 && st.Ad.Defined() && st.Continued == "" && !o.Inactive
	takedown, err := r.takedownDoubt(st.Publisher, providers)
	if err != nil {
		return err
	}
	o.Doubt = cmp.Or(r.doubt(st, orphaned), takedown)
	o.Deleted = len(providers) == 0 && r.Policy.Pool().Deletes(st.Publisher)
	if brief && *o == (admin.Obstacles{Doubt: o.Doubt}) && len(counts) == 0 && !slices.ContainsFunc(providers, r.blocked) {
		return nil
	}
	if !orphaned || o.Blocked {
		if err := r.examine(o, providers); err != nil {
			return err
		}
	}
	var example rejected.Count
	for _, c := range counts {
		if c.NoContent && (o.Finds != judge.None || st.Multihashes > 0) {
			continue // no content is missing because of these
		}
		o.Rejected += c.Ads
		o.ByPolicy = o.ByPolicy || c.Policy
		if cmp.Or(cmp.Compare(c.Ads, example.Ads), cmp.Compare(c.Reason, example.Reason)) > 0 {
			example = c
		}
	}
	o.Reason = example.Reason
	return nil
}

func hasWholeChain(st store.RoleState) bool {
	return st.Role == store.RoleOwner && st.Continued == "" && st.Ad.Defined() && st.Pending == 0 && st.LeftOut == 0
}

func (r *Reader) blocked(provider peer.ID) bool { return !r.Policy.Allowed(provider) }

// examine sets o.Finds and o.Hidden from the records of the given providers.
func (r *Reader) examine(o *admin.Obstacles, providers []peer.ID) error {
	o.Finds = judge.None
	examined := 0
	for _, id := range providers {
		blocked := r.blocked(id)
		if blocked && o.Hidden || !blocked && (o.Finds != judge.None || o.Inactive) {
			continue
		}
		examined++
		has, finds := true, "" // beyond the limit, the provider may have content
		if examined <= maxExamined {
			var err error
			if has, err = r.Store.Inventory.HasContent(id); err != nil {
				return err
			}
			finds = judge.Some
		}
		if has && blocked {
			o.Hidden = true
		} else if has {
			o.Finds = finds
		}
	}
	return nil
}

// doubt returns the value of Obstacles.Doubt. orphaned is true if the publisher has supplied content, but no provider
// record refers to the publisher.
func (r *Reader) doubt(st store.RoleState, orphaned bool) string {
	_, assigned := r.Store.Assignment(st.Publisher)
	_, _, estimated := r.Store.Inventory.EstimatedHeight(st.Publisher)
	switch {
	case orphaned:
		return "its providers were deleted by the operator, or have moved to another publisher"
	case r.Store.Condition().LostShare > 0:
		return "the store of an indexer is damaged"
	case estimated && !assigned:
		return "its older advertisements were imported or skipped, instead of being fetched"
	case !r.Store.Rejections.Complete():
		return "an indexer has restarted, and is still counting the advertisements that it had refused"
	}
	return ""
}

// takedownDoubt returns a value for Obstacles.Doubt if the operator may have deleted or denied content of the providers.
func (r *Reader) takedownDoubt(publisher peer.ID, providers []peer.ID) (string, error) {
	for _, id := range providers[:min(len(providers), maxExamined)] {
		deleted, err := r.Store.Inventory.WasDeleted(publisher, id)
		if err != nil {
			return "", err
		}
		if deleted {
			return "the operator has deleted earlier content of provider " + id.String() + ", which is back only if it was resynced", nil
		}
	}
	return judge.DenylistDoubt(r.Denylist.Finder(nil, true), providers...), nil
}

// noteDenylist notes all publishers in the change log if the denylist has changed.
func (r *Reader) noteDenylist() {
	if r.Denylist == nil {
		return
	}
	digest := r.Denylist.Digest()
	if r.denylistDigest.Swap(digest) != digest {
		r.Store.ChangeLog.NoteAll()
	}
}

// Hides reports whether lookups omit the stored content of any of a publisher's providers.
func (r *Reader) Hides(publisher peer.ID) bool {
	if phase := r.Liveness.State(publisher).Phase; phase == store.PhaseInactive || phase == store.PhaseRemoved {
		return true
	}
	if rules := r.Policy.Rules(); rules.Allow && len(rules.AllowExcept) == 0 {
		return false
	}
	providers, _ := r.providersOf(publisher, "") // the publisher's own status reports the error
	return slices.ContainsFunc(providers, r.blocked)
}
