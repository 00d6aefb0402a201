package convert

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// oldChain is what the old rows say about a publisher's chain.
type oldChain struct {
	*state.Publisher
	requests rows.Requests
	runs     rows.Runs
	// lacksContent is true if the store has left some of the content of its ranges to a previous owner.
	lacksContent bool
	isFrozen     bool
	// leans is true if some of the chain's content is stored only for another publisher that serves the same advertisements.
	leans bool

	newest       rows.AdRef    // the newest advertisement with a row beyond the checkpoint
	oldestQueued rows.Position // of the advertisements that await reprocessing; 0 if there is none
	oldestSkip   rows.Position // of the advertisements whose content was skipped; 0 if there is none
	newestJump   rows.Position // of the advertisements that became the checkpoint without a walk; 0 if there is none
}

// checkpoint returns the newest advertisement up to which the store has the content. The stored checkpoint also passes skipped content.
func (o oldChain) checkpoint() rows.Stand {
	at := o.Progress.Stand()
	if o.requests.Skipped && o.requests.Floor.Pos < at.Pos {
		at = o.requests.Floor
	}
	if o.isFrozen && o.Info.Frozen.Pos < at.Pos {
		at = o.Info.Frozen
	}
	if o.Assignment.Role == rows.RoleHolder && o.Assignment.Stop.Pos < at.Pos {
		at = o.Assignment.Stop
	}
	return at
}

// plan decides where the walks of a converted chain end. That is at the checkpoint, unless older work is unfinished.
func (o oldChain) plan() rows.ChainPlan {
	at := o.checkpoint()
	p := rows.ChainPlan{
		Checkpoint: at, Floor: at.Pos, FloorHeight: at.Height, Newest: cmp.Or(o.newest.Ad, o.Progress.Mark.Ad),
		Resync: o.requests.All && (o.requests.Missed || !o.requests.Lost), Retry: o.requests.Ads, CopyTop: o.requests.Top.Pos,
	}
	if at.Ad.Defined() {
		p.CheckpointTime, p.IsPartial = o.Progress.MarkTime, o.runs.HeightAt(at.Pos) == 0
	}
	readAgainAbove := func(pos rows.Position) {
		if pos < p.Floor {
			p.Floor, p.FloorHeight = pos, o.runs.HeightAt(pos)
		}
	}
	readAgainFrom := func(pos rows.Position) {
		if pos != 0 && pos <= p.Floor {
			p.Floor, p.FloorHeight = pos-1, max(o.runs.HeightAt(pos), 1)-1
		}
	}
	readAgainFrom(o.oldestSkip)
	readAgainFrom(o.oldestQueued)
	if o.requests.Follow {
		readAgainAbove(o.requests.Until.Pos)
	}
	if o.requests.Fill || o.lacksContent {
		readAgainAbove(0)
	}
	if o.leans { // a log must have items of its own, because they would otherwise expire with the other publisher
		readAgainAbove(o.newestJump)
	}
	p.NeedsHead = p.Floor < o.Progress.Mark.Pos || o.newest.Ad.Defined() || o.Progress.Scans > 0 || o.Progress.Again > 0
	return p
}

// survey is what the conversion reads before it writes anything.
type survey struct {
	chains   map[peer.ID]*oldChain
	outcomes uint64 // the number of ledger rows
	// lastWrite is the latest time in the ledger and the checkpoints, because every change of content also writes one of those. The times
	// of the files would not do, because a copy or a restore changes them.
	lastWrite time.Time
}

func (c *converter) survey() (*survey, error) {
	found := &survey{chains: make(map[peer.ID]*oldChain)}
	c.s.View(func(v state.View) {
		for publisher, p := range v.Publishers() {
			found.chains[publisher] = &oldChain{Publisher: p, isFrozen: v.Frozen()}
			found.lastWrite = later(found.lastWrite, p.Progress.MarkTime)
		}
	})
	err := errors.Join(c.surveyChains(found.chains), c.surveyLedger(found), c.surveyLeaning(found.chains))
	if now := time.Now(); found.lastWrite.Before(earliestWrite) || found.lastWrite.After(now) {
		found.lastWrite = now
	}
	return found, err
}

// writePlans stores the plan of each chain.
func (c *converter) writePlans(chains map[peer.ID]*oldChain) error {
	for publishers := range slices.Chunk(slices.Collect(maps.Keys(chains)), rowsPerStep(c.s)) {
		_, err := c.s.Update(func(t *state.Tx) error {
			for _, publisher := range publishers {
				chain := chains[publisher]
				err := c.surveyQueues(publisher, chain)
				if err := errors.Join(err, t.Set(planKey(publisher), rows.Encode(new(chain.plan())))); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// earliestWrite precedes all releases. An earlier time comes from a clock that was not set, and could be taken for an inherited position.
var earliestWrite = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// surveyChains reads the rows that each publisher has at most once.
func (c *converter) surveyChains(chains map[peer.ID]*oldChain) (err error) {
	for _, chain := range chains {
		if _, chain.lacksContent, err = chain.Assignment.Old.Summary(); err != nil {
			return err
		}
	}
	of := func(publisher peer.ID) *oldChain {
		if chains[publisher] == nil {
			chains[publisher] = &oldChain{Publisher: c.s.Known(publisher)}
		}
		return chains[publisher]
	}
	return errors.Join(
		engine.Each(c.s.Rows, func(publisher peer.ID, w rows.Requests) error {
			of(publisher).requests = w
			return nil
		}),
		engine.Each(c.s.Rows, func(publisher peer.ID, w rows.Runs) error {
			of(publisher).runs = w
			return nil
		}))
}

// borrowedReason marks the ledger rows of advertisements that the old store has read, but whose content it has left to another.
const borrowedReason = "a previous owner has its content"

func (c *converter) surveyLedger(found *survey) error {
	return engine.ScanPrefix(c.s.Rows, []byte{rows.PrefixLedger}, func(_, v []byte) error {
		w, err := rows.Decode[rows.Ledger](v)
		if err != nil {
			return err
		}
		found.outcomes++
		found.lastWrite = later(found.lastWrite, w.Time)
		isJump := w.Verdict == rows.MarkedDone && w.Reason != borrowedReason || w.Reason == rows.ImportedReason
		if !isJump && w.Verdict != rows.SkippedFrozen {
			return nil
		}
		publisher, err := c.s.Peers.Name(c.s.Rows, w.Publisher)
		chain := found.chains[publisher]
		switch {
		case chain == nil || w.Pos <= chain.Progress.Epoch:
		case isJump:
			chain.newestJump = max(chain.newestJump, w.Pos)
		case chain.oldestSkip == 0 || w.Pos < chain.oldestSkip:
			chain.oldestSkip = w.Pos
		}
		return err
	})
}

func (c *converter) surveyLeaning(chains map[peer.ID]*oldChain) error {
	return engine.ScanPrefix(c.s.Rows, []byte{rows.PrefixLeans}, func(k, _ []byte) error {
		_, publisher, err := rows.ParseLeansKey(k)
		if chain := chains[publisher]; chain != nil {
			chain.leans = true
		}
		return err
	})
}

// surveyQueues reads the ends of a publisher's lists of advertisements.
func (c *converter) surveyQueues(publisher peer.ID, chain *oldChain) error {
	var errs []error
	for _, prefix := range []byte{rows.PrefixAbove, rows.PrefixPending} {
		start := rows.PeerKey(prefix, publisher)
		errs = append(errs, engine.ScanBack(c.s.Rows, start, rows.KeyEnd(start), func(k, v []byte) error {
			ad, err := rows.DecodeListedAd(k, v)
			if ad.Pos > chain.newest.Pos {
				chain.newest = ad.AdRef
			}
			return cmp.Or(err, engine.ErrStop)
		}))
	}
	errs = append(errs, engine.ScanPrefix(c.s.Rows, rows.PeerKey(rows.PrefixAgain, publisher), func(k, v []byte) error {
		ad, err := rows.DecodeListedAd(k, v)
		chain.oldestQueued = ad.Pos
		return cmp.Or(err, engine.ErrStop)
	}))
	return errors.Join(errs...)
}

func planKey(publisher peer.ID) []byte { return []byte(rows.PrefixChainPlan + publisher) }

func publisherOfPlan(key []byte) peer.ID { return peer.ID(key[len(rows.PrefixChainPlan):]) }

func (c *converter) loadPlans() error {
	c.plans = make(map[peer.ID]rows.ChainPlan)
	return engine.ScanPrefix(c.s.Rows, []byte(rows.PrefixChainPlan), func(k, v []byte) (err error) {
		c.plans[publisherOfPlan(k)], err = rows.Decode[rows.ChainPlan](v)
		return err
	})
}
