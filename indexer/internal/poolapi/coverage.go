package poolapi

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/store"
)

// coverageReport is the report of the coverage.
type coverageReport struct {
	mu wait.Mutex // guards the other fields; held while the store is read
	*report[admin.CoveredPublisher]
	updated time.Time
	err     error // of the last update
	// header has the fields of the last successful update, except for the publishers. It is nil before the first one.
	header *admin.Coverage
	// frozen and replicated are the conditions under which the entries were built.
	frozen, replicated bool
}

// page returns the report for a client with the given cursor, with a limited number of entries. r.header must not be nil.
func (r *coverageReport) page(cursor string, limit int) admin.Coverage {
	c, delta := *r.header, r.Page(cursor, limit)
	c.Publishers, c.Cursor, c.Since, c.Removed, c.More = delta.Entries, delta.Cursor, delta.Since, delta.Removed, delta.More
	return c
}

// Coverage returns which ads of each publisher's chain the indexer stores durably. The result is cached, and may be up
// to Config.CoverageAge old.
func (k *Keeper) Coverage(ctx context.Context) (admin.Coverage, error) {
	return k.pollCoverage(ctx, "", unpaged)
}

// CoverageSince implements admin.DeltaReporter.
func (k *Keeper) CoverageSince(ctx context.Context, cursor string) (admin.Coverage, error) {
	return k.pollCoverage(ctx, cursor, pageSize)
}

func (k *Keeper) pollCoverage(ctx context.Context, cursor string, limit int) (admin.Coverage, error) {
	if err := k.assignerMode(); err != nil {
		return admin.Coverage{}, err
	}
	r := &k.covered
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := ctx.Err(); err != nil { // the client has given up during the wait for the lock
		return admin.Coverage{}, err
	}
	if now := time.Now(); now.Sub(r.updated) >= k.cfg.CoverageAge {
		r.updated, r.err = now, k.updateCoverage()
	}
	if r.err != nil {
		return admin.Coverage{}, r.err
	}
	return r.page(cursor, limit), nil
}

// LastCoverage returns the newest successful result of Coverage, or nil. It outlasts damage that makes the roles unreadable.
func (k *Keeper) LastCoverage() *admin.Coverage {
	r := &k.covered
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.header == nil {
		return nil
	}
	return new(r.page("", unpaged))
}

// updateCoverage brings k.covered up to date. The caller must hold its lock.
func (k *Keeper) updateCoverage() error {
	frozen := k.cfg.Disk.Frozen()
	held := max(frozen.Held-holdings.CoverageAge, 0) // allow for the age of the cached result
	c := admin.Coverage{ID: k.cfg.Self, AsOf: time.Now().UTC(), HeldSeconds: held.Seconds()}
	// After the indexer reports that it is frozen, frontends assume that it stays frozen for holdings.ReliedOn. Do not
	// report a freeze for maintenance that will end sooner than that.
	c.Frozen = frozen.Frozen && (held > holdings.ReliedOn || frozen.By != admin.FrozenByMaintenance) && k.cfg.Store.Frozen()

	r, replicated := &k.covered, k.cfg.PoolMap.Replicas() > 1
	if r.frozen != c.Frozen || r.replicated != replicated {
		r.frozen, r.replicated = c.Frozen, replicated
		r.invalidate()
	}
	k.cfg.Store.ChangeLog.Note(k.notice.expire()...)
	changes := r.changes()
	compared := k.cfg.Repairer.Compared()
	states, ended, err := r.update(changes, func(st store.RoleState) *admin.CoveredPublisher {
		return k.coverageOf(st, c.Frozen, compared[st.Publisher])
	})
	if err != nil {
		return err
	}
	if c.Frozen && !k.cfg.Store.Frozen() {
		return k.updateCoverage() // the freeze has ended in the meantime
	}
	c.Version = k.versionOf(r.sum)
	c.Unwritable = k.cfg.Replica.Unwritable() || k.cfg.Store.Condition().Corrupt != nil
	c.Zone, c.Rules = k.cfg.Zone, k.cfg.Rules()
	c.PoolPolicy = k.cfg.Policy.Pool().Digest()
	c.Incomplete = k.cfg.Damage.Incomplete()
	c.Damaged = k.cfg.Damage.Detail() != ""
	c.Releasing = k.notice.isActive()
	k.cfg.Replica.Reported(states, ended, time.Now())
	if replicated && k.cfg.Reconciler.Unassigned(context.Background(), c.Version) == nil {
		c.Replicas = k.cfg.Replica.ReliableReplicas()
	}
	r.header = &c
	return nil
}

// coverageOf returns the entry for one role, or nil if the report omits it.
func (k *Keeper) coverageOf(st store.RoleState, frozen bool, compared []string) *admin.CoveredPublisher {
	if k.cfg.Liveness.IsGone(st.Publisher) || k.cfg.Liveness.Vote(st) == roleops.ExpiryDue {
		return nil // its content has expired, so no lookup depends on it
	}
	if _, withdrawn := k.notice.withdrawn.Load(st.Publisher); withdrawn {
		return nil
	}
	if k.cfg.Member != nil {
		return k.coverageOfLog(st)
	}
	p := &admin.CoveredPublisher{
		Publisher: st.Publisher, Role: apiform.Role(st.Role), Ranges: apiform.Ranges(st.Ranges),
		Mark: apiform.CID(st.Ad), Height: st.Height, Top: st.Top, BeyondGap: apiform.CID(st.BeyondGap),
		OffChain: st.OffChain, OffChainParts: st.OffChainParts, Above: st.AppliedAbove, AboveHeight: st.AboveHeight, Unsure: st.Uncounted(),
		Ahead: st.Ahead, Unreachable: k.cfg.Liveness.IsFailing(st.Publisher), Hidden: k.cfg.Liveness.IsInactive(st.Publisher),
		Spans: apiform.Spans(st.Spans), Borrowed: apiform.Spans(st.Borrowed), Layout: apiform.Layout(st),
	}
	p.Releasing = k.notice.isNamed(st.Publisher)
	p.Layout = k.dividedLayout(st, p.Layout)
	p.Unsure = p.Unsure || st.Unordered && !p.Unreachable && !k.cfg.Policy.Pool().Denies(st.Publisher)
	p.More, p.Walking, p.Following = p.Unsure, st.Walks > 0, st.Following
	p.Reading = st.Walks > st.Gaps
	skimmed := k.cfg.Store.Skimmed.Progress(st.Publisher)
	p.Ahead += skimmed.Ads
	p.Walking = p.Walking && !skimmed.Complete
	p.ExactHeight = st.Height > 0 && k.cfg.Store.PlaceOf(st.Publisher, st.Pos).Height == st.Height
	if n := len(p.Ranges); n > 0 && p.Ranges[n-1].To != "" {
		p.Mark = p.Ranges[n-1].To // the content of later ads was skipped
	}
	if passed := cmp.Or(apiform.CID(st.Passed.Ad), apiform.CID(st.Ad)); passed != p.Mark {
		p.Passed = passed
	}
	p.Also = text.All(st.Also())
	if st.Role == store.RoleHolder && st.Filled && len(p.Also) == 0 {
		p.Also = []string{p.Spans[0].To} // the holder has more than its ranges
	}
	p.ExtraAds, p.HasExtraAds = k.cfg.Repairer.ExtraAds(st.Assignment)
	if st.Role == store.RoleHolder {
		p.EndHeight, p.Compared = k.endHeight(st), compared
	} else if k.cfg.Repairer != nil {
		p.Retried = k.cfg.Repairer.Retried(st)
	}
	// A frozen indexer reports no gaps. A gap is content that is not stored yet, whereas a frozen indexer skips the
	// content of all further ads.
	if !frozen && st.Role == store.RoleOwner && (st.Pending > 0 || st.Walks > 0) {
		k.gaps(p, st.FailedSkipped)
	}
	return p
}

// endHeight returns the value of admin.CoveredPublisher.EndHeight for a holder.
func (k *Keeper) endHeight(st store.RoleState) uint64 {
	if st.Filled {
		return 0
	}
	if len(st.Also()) > 0 {
		return st.AlsoHeight
	}
	if len(st.Ranges) == 0 || !st.Ranges[len(st.Ranges)-1].To.Defined() {
		return 0
	}
	end, known, err := k.cfg.Store.AdState(st.Ranges[len(st.Ranges)-1].To)
	if err != nil || !known || end.Publisher != st.Publisher {
		return 0
	}
	return k.cfg.Store.PlaceOf(st.Publisher, end.Pos).Height
}

// gaps adds to p.Gaps the ads after the checkpoint that are known but whose content is not stored yet.
func (k *Keeper) gaps(p *admin.CoveredPublisher, skipped []store.AdRef) {
	progress := k.cfg.Store.DurableProgress(p.Publisher)
	p.More = p.More || progress.Pending > len(progress.Holes)
	add := func(ad string) {
		if len(p.Gaps) == admin.MaxOfferedAds {
			p.More = true
			return
		}
		p.Gaps = append(p.Gaps, ad)
	}
	for _, sc := range progress.Scans {
		add(apiform.CID(sc.Next))
	}
	byPosition := func(a, b store.AdRef) int { return cmp.Compare(a.Pos, b.Pos) }
	for _, ad := range slices.SortedFunc(slices.Values(slices.Concat(skipped, progress.Holes)), byPosition) {
		add(apiform.CID(ad.Ad))
	}
	if len(skipped) == 0 && progress.AppliedCount > 0 && apiform.CID(progress.Mark.Ad) == p.Mark {
		offsets := gapOffsets(progress)
		p.GapOffsets = offsets[:min(len(offsets), len(p.Gaps))]
	}
}

// gapOffsets returns the value of admin.CoveredPublisher.GapOffsets. It ends where the list of applied ads is truncated.
func gapOffsets(progress store.Progress) []uint64 {
	offsets := make([]uint64, len(progress.Scans), len(progress.Scans)+len(progress.Holes))
	applied := 0
	for i, hole := range progress.Holes {
		for applied < len(progress.Applied) && progress.Applied[applied].Pos < hole.Pos {
			applied++
		}
		if applied == len(progress.Applied) && applied < progress.AppliedCount {
			break
		}
		offsets = append(offsets, uint64(applied+i+1))
	}
	return offsets
}
