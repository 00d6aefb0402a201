package roles

import (
	"cmp"
	"context"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/internal/coverage/holdings"
	"github.com/signpost-index/signpost/internal/text"
	"github.com/signpost-index/signpost/store"
)

// Coverage returns which ads of each publisher's chain the indexer stores durably. The result is cached, and may be up
// to holdings.CoverageAge old.
func (k *Keeper) Coverage(context.Context) (admin.Coverage, error) {
	if err := k.assignerMode(); err != nil {
		return admin.Coverage{}, err
	}
	said := k.covered.Get(struct{}{}, func(time.Time) (is cachedCoverage) {
		is.Coverage, is.err = k.coverage()
		if is.err == nil {
			k.lastCoverage.Store(new(is.Coverage))
		}
		return is
	})
	return said.Coverage, said.err
}

// LastCoverage returns the newest successful result of Coverage, or nil.
func (k *Keeper) LastCoverage() *admin.Coverage { return k.lastCoverage.Load() }

// cachedCoverage is a cached coverage report, or the error from building it. It must not be modified.
type cachedCoverage struct {
	admin.Coverage
	err error
}

// SetCoverageAge changes how long k caches its coverage. It is for tests.
func SetCoverageAge(k *Keeper, age time.Duration) { k.covered.Age = age }

func (k *Keeper) coverage() (admin.Coverage, error) {
	frozen := k.cfg.Disk.Frozen()
	held := max(frozen.Held-holdings.CoverageAge, 0) // allow for the age of the cached result
	c := admin.Coverage{ID: k.cfg.Self, AsOf: time.Now().UTC(), HeldSeconds: held.Seconds()}
	// After the indexer reports that it is frozen, frontends assume that it stays frozen for holdings.ReliedOn. Do not
	// report a freeze for maintenance that will end sooner than that.
	c.Frozen = frozen.Frozen && (held > holdings.ReliedOn || frozen.By != admin.FrozenByMaintenance)
	version, states, err := k.states("")
	if err != nil {
		return c, err
	}
	c.Version, c.Frozen = version, c.Frozen && k.cfg.Store.Frozen()
	c.Unwritable = apiform.Unwritable(k.cfg.Store.Condition())
	c.Zone, c.Rules = k.cfg.Zone, k.cfg.Rules()
	c.Incomplete = k.cfg.Damage.Incomplete()
	c.Damaged = k.cfg.Damage.Detail() != ""
	if k.cfg.Copier.Replicas() > 1 {
		k.cfg.Replica.Reported(states, time.Now())
		if k.cfg.Inventory.Unassigned(context.Background(), version) == nil {
			c.Replicas = k.cfg.Replica.ReliableReplicas()
		}
	}
	for _, st := range states {
		if k.cfg.Liveness.IsGone(st.Publisher) {
			continue // its content was removed and is not reindexed yet
		}
		p := admin.CoveredPublisher{
			Publisher: st.Publisher, Role: apiform.Role(st.Role), Ranges: apiform.Ranges(st.Ranges),
			Mark: apiform.CID(st.Ad), Height: st.Height, Top: st.Top, More: st.Behind || st.Unsure,
			OffChain: st.OffChain, OffChainParts: st.OffChainParts, Above: st.AppliedAbove, Unsure: st.Behind || st.Unsure,
			Ahead: st.Ahead,
		}
		p.ExactHeight = st.Height > 0 && k.cfg.Store.PlaceOf(st.Publisher, st.Pos).Height == st.Height
		if n := len(p.Ranges); n > 0 && p.Ranges[n-1].To != "" {
			p.Mark = p.Ranges[n-1].To // the content of later ads was skipped
		}
		if passed := cmp.Or(apiform.CID(st.Passed.Ad), apiform.CID(st.Ad)); passed != p.Mark {
			p.Passed = passed
		}
		p.Also = text.All(st.Also())
		// A frozen indexer reports no gaps. A gap is content that is not stored yet, whereas a frozen indexer skips the
		// content of all further ads.
		if !c.Frozen && st.Role == store.RoleOwner && (st.Pending > 0 || st.Walks > 0) {
			k.gaps(&p)
		}
		c.Publishers = append(c.Publishers, p)
	}
	return c, nil
}

// gaps adds to p.Gaps the ads after the checkpoint that are known but whose content is not stored yet.
func (k *Keeper) gaps(p *admin.CoveredPublisher) {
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
	for _, ad := range progress.Holes {
		add(apiform.CID(ad.Ad))
	}
}
