package factlog

import (
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// trimmer drops what the entries of advertisements no longer need. It runs at the end of a transaction, when the queues are final.
//
// Dropping too much is safe. An advertisement whose body turns out to be needed is fetched again, and if its CID is gone too, the reader
// reads the chain again.
type trimmer struct {
	t *Tx
	// oldestGap caches the lowest position in the queue rows.Unread. It is zero until it is needed.
	oldestGap facts.Position
}

func (r *trimmer) trim(a *Ad) {
	a.entries = slices.DeleteFunc(a.entries, func(e *entry) bool {
		e.deleted = r.isObsolete(a, e)
		return e.deleted
	})
	keepsBody, keepsCID := r.needsBody(a), r.needsCID(a)
	for _, e := range a.entries {
		if e.Op != facts.Read {
			continue
		}
		if !keepsBody {
			e.Body = nil
		}
		if !keepsCID {
			e.CID = cid.Undef
		}
		// An open link has its CID in the predecessor's row. This copy lets the checkpoint stop just before an addition that is waiting.
		if !keepsBody {
			e.PreviousCID = cid.Undef
		}
	}
}

// isObsolete reports whether one of an advertisement's entries has become irrelevant. A void Read stays until the advertisement is read
// again, because it still tells the advertisement's status.
func (r *trimmer) isObsolete(a *Ad, e *entry) bool {
	switch e.Op {
	case facts.Read:
		return a.Read && e.Position.Seen <= r.t.Head.Reset
	case facts.Waived, facts.Requeued:
		return e != a.decidedBy
	}
	return false
}

// needsBody reports whether an advertisement may still be stored, or give its context its metadata.
func (r *trimmer) needsBody(a *Ad) bool {
	if a.Body == nil || a.row.Superseded {
		return false
	}
	if a.Kind == facts.Addition && (len(a.Items) == 0 || a.row.Refill) {
		return true
	}
	c := r.t.Context(a.Context)
	return c.Outdated() == a.ID || a.Kind == facts.Update && c.Newest() == a.ID
}

// needsCID reports whether an advertisement may have to be fetched again.
func (r *trimmer) needsCID(a *Ad) bool {
	switch {
	case a.Kind == facts.Unverified:
		return true
	case a.Kind == facts.Neutral, a.Kind == facts.Removal:
		return false
	case !a.row.Superseded:
		return true
	}
	// The removal can turn out to be older than the advertisement, if its walk started at a stale head inside an earlier walk's gap.
	removal := r.t.Context(a.Context).Removal()
	return removal.Seen != a.Position.Seen && r.hasGapBefore(removal)
}

// hasGapBefore reports whether a walk that started before that of a position has stopped.
func (r *trimmer) hasGapBefore(p facts.Position) bool {
	if r.t.Head.Queued[rows.Unread] == 0 {
		return false
	}
	if r.oldestGap.IsZero() {
		for _, key := range r.t.queueKeys(rows.Unread, Page{Limit: 1}) {
			r.oldestGap = key.Position
		}
	}
	return r.oldestGap.Seen < p.Seen
}
