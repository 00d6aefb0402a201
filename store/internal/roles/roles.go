package roles

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Store implements the methods of store.Store that concern the store's role for each publisher, and whether the store
// accepts content.
type Store struct{ s *state.State }

// On returns the Store for s.
func On(s *state.State) *Store { return &Store{s} }

// Assignment describes the store's role for a publisher (owner or former owner), and which ranges of the publisher's
// chain the store has. Continued is the indexer from which the publisher was last taken over, or empty if there is
// none.
//
// Adjacent ranges form one contiguous part of the chain. They are listed separately because the publisher was closed
// for handoff at their boundary, and another indexer may have continued from there.
type Assignment struct {
	Publisher peer.ID
	Continued peer.ID
	Time      time.Time // when the role last changed
	Role      rows.Role
	Ranges    []rows.Range // oldest first; must not be modified

	also []cid.Cid
}

// Also returns extra ads whose content the store has, although they are newer than its last range. Ads finish out of
// order, so the store may have applied them before it handed the publisher off. The list may be incomplete. The caller
// must not modify the slice.
func (a Assignment) Also() []cid.Cid { return a.also }

// assignmentOf converts an assignment row to the public type.
func assignmentOf(w rows.Assignment) Assignment {
	a := Assignment{Publisher: w.Publisher, Continued: w.Continued, Time: w.Time, Role: w.Role, Ranges: w.Ranges}
	if w.Role == rows.RoleHolder {
		a.also = slices.Compact(slices.Clone(w.Above))
	}
	return a
}

// Assignments returns the assignments of all publishers for which the store is an owner or a holder (former owner), in
// unspecified order.
func (c *Store) Assignments() (as []Assignment) {
	c.s.View(func(v state.View) {
		as = make([]Assignment, 0, v.NumPublishers())
		for _, p := range v.Publishers() {
			if hasRole(p.Assignment) {
				as = append(as, assignmentOf(p.Assignment))
			}
		}
	})
	return as
}

func hasRole(a rows.Assignment) bool { return a.Role == rows.RoleOwner || a.Role == rows.RoleHolder }

// Assignment returns a publisher's assignment, and reports whether the store is an owner or a holder (former owner) of
// the publisher.
func (c *Store) Assignment(publisher peer.ID) (Assignment, bool) {
	a := c.s.Known(publisher).Assignment
	return assignmentOf(a), hasRole(a)
}

// PutCount is the cumulative number of multihashes ingested from a publisher. Steady is true if the store owns the
// publisher, accepts its content and has almost no backlog. The growth of the Multihashes field then reflects the rate
// at which the publisher publishes.
type PutCount struct {
	Multihashes uint64
	Steady      bool
}

// steadyPending is the maximum number of pending ads that a publisher may have while PutCount.Steady is true.
const steadyPending = 64

// PutCounts returns the number of multihashes ingested from each publisher for which the store is an owner or a holder
// (former owner).
func (c *Store) PutCounts() (counts map[peer.ID]PutCount) {
	c.s.View(func(v state.View) {
		counts = make(map[peer.ID]PutCount, v.NumPublishers())
		for id, p := range v.Publishers() {
			if !p.Known || !hasRole(p.Assignment) {
				continue
			}
			accepts := p.Assignment.Role == rows.RoleOwner && !v.Frozen()
			caughtUp := !p.Requests.BearsOnMark() && p.Progress.Pending <= steadyPending && p.Progress.Scans == 0
			counts[id] = PutCount{Multihashes: p.Progress.Multihashes, Steady: accepts && caughtUp}
		}
	})
	return counts
}

// RoleState is an assignment together with the publisher's durable progress.
type RoleState struct {
	Assignment
	rows.Stand
	Pending int // number of ads that have been read but not processed
	Gaps    int // number of chain walks that are blocked by a failure
	Walks   int // number of unfinished chain walks, including the blocked ones
	Filling bool
	// Following is true if the store has yet to apply removals and updates that are older than the reported checkpoint (Stand); see
	// rows.FollowRequest.
	Following bool
	// Behind is true if the store has skipped ads and still has to reprocess them. The reported checkpoint (Stand) is then older than
	// those ads.
	Behind bool
	// FailedSkipped lists the skipped ads that are still missing, oldest first, once the store has failed to fetch each of them.
	// Pending then includes them.
	FailedSkipped []rows.AdRef
	// Top and Unsure are set only if the store is frozen and owns the publisher. Stand is then the checkpoint at the time of the freeze.
	// Ads finish out of order, so some ads beyond that checkpoint may already be applied. Top is an upper bound on the height of those
	// ads, or 0 if there are none. Unsure is true if Top is not final yet.
	Top    uint64
	Unsure bool
	// LeftOut is the number of ads whose content was skipped because the store is frozen. Passed is how far the store
	// has advanced in the chain while skipping them. Both are set only if the store owns the publisher.
	LeftOut uint64
	Passed  rows.Stand
	// OffChain is true if the store has content from ads that are no longer in the publisher's chain. That content
	// consists of parts, such as abandoned branches, and OffChainParts lists their names. A store that lists a name has
	// the complete part. An empty name means that the part cannot be identified.
	OffChain      bool
	OffChainParts []string
	Multihashes   uint64 // number of multihashes added by committed ads
	Addrs         []string
	LastError     string
	// AlsoHeight is the height of the newest ad that a former owner has beyond its ranges; see Assignment.Also. It is 0 if there is no
	// such ad, if the reported checkpoint has not reached the ad, or if the ad's height is unknown.
	AlsoHeight uint64
	// AppliedAbove is the number of applied advertisements beyond the reported checkpoint. It is only an upper bound if the method
	// Uncounted returns true, or if the store is a former owner. A former owner sets it only if Assignment.Also is not empty and
	// AlsoHeight is 0.
	AppliedAbove uint64
	// BeyondGap is the newest applied advertisement beyond the reported checkpoint. It is set only if a chain walk is unfinished, or if
	// an attempt to apply the oldest pending advertisement has failed.
	BeyondGap cid.Cid
	// AboveHeight is the height of the newest applied advertisement between the reported checkpoint and the first unread advertisement.
	// It is 0 if that height is unknown.
	AboveHeight uint64
	// Unordered is true if the store has skipped some ads beyond the reported checkpoint, and so applies the chain in a different order
	// than other replicas. AppliedAbove then excludes the skipped ads, and can be compared with the counts of other replicas only while
	// the publisher is unreachable.
	Unordered bool
	// Ahead is the number of advertisements beyond the reported checkpoint that the store knows, whether or not it has their content.
	Ahead uint64
	// Spans lists the closed ranges that the store has in addition to Ranges, in no particular order. Filled is true if the store has
	// obtained one of the spans by a fill, to restore a replica.
	Spans  []rows.Range
	Filled bool
	// Borrowed lists the parts of an owner's open range whose content the owner leaves to other stores. The counts of advertisements
	// in the other fields include the borrowed ones.
	Borrowed []rows.Range
	// Layout supplements Ranges and Spans. It is normally nil for an owner that ingests without errors.
	Layout *Layout
}

// maxCountedAds limits the ledger entries that are read for one RoleState.
const maxCountedAds = 1024

// RoleStates returns the RoleState of every publisher for which the store is an owner or a holder (former owner). It
// also returns a version string, which changes only when roles or ranges change. If the current version equals
// knownVersion, RoleStates returns only the version.
func (c *Store) RoleStates(unless string) (version string, all []RoleState, err error) {
	err = c.s.ReadSnapshot("read roles", nil, func(engine.Reader) error {
		return c.s.Syncer.Read(func(r engine.Reader) error {
			var as []rows.Assignment
			if version, as, err = readRoles(r); err != nil || version == unless {
				return err
			}
			for _, a := range as {
				st, err := roleState(c.s, r, a)
				if err != nil {
					return err
				}
				all = append(all, st)
			}
			return nil
		})
	})
	return version, all, err
}

// RoleState returns the store's role for a publisher, together with the publisher's progress. ok is false if the store
// is neither an owner nor a holder (former owner) of the publisher.
func (c *Store) RoleState(publisher peer.ID) (st RoleState, ok bool, err error) {
	err = c.s.ReadSnapshot("read role of", publisher, func(engine.Reader) error {
		return c.s.Syncer.Read(func(r engine.Reader) error {
			a, _, err := engine.Get[rows.Assignment](r, publisher)
			a.Publisher = publisher
			ok = hasRole(a)
			if ok {
				st, err = roleState(c.s, r, a)
			}
			return err
		})
	})
	return st, ok && err == nil, err
}

// ChainState is like RoleState, but treats a publisher that is not assigned as owned from the start of its chain, as a
// standalone indexer does.
func (c *Store) ChainState(publisher peer.ID) (RoleState, error) {
	st, assigned, err := c.RoleState(publisher)
	if assigned || err != nil {
		return st, err
	}
	err = c.s.ReadSnapshot("read progress of", publisher, func(engine.Reader) error {
		return c.s.Syncer.Read(func(r engine.Reader) (err error) {
			st, err = roleState(c.s, r, rows.Assignment{Publisher: publisher, Role: rows.RoleOwner, Ranges: []rows.Range{{}}})
			return err
		})
	})
	return st, err
}

// readRoles returns the assignments of all publishers that the store owns or has handed off. It also returns a version,
// which is a hash of the assignment rows.
func readRoles(r engine.Reader) (version string, as []rows.Assignment, err error) {
	sum := sha256.New()
	err = engine.Each(r, func(id peer.ID, a rows.Assignment) error {
		a.Publisher = id
		if hasRole(a) {
			sum.Write(rows.Key(&a, id))
			sum.Write(rows.Encode(&a))
			as = append(as, a)
		}
		return nil
	})
	return hex.EncodeToString(sum.Sum(nil)[:12]), as, err
}

func roleState(s *state.State, r engine.Reader, a rows.Assignment) (RoleState, error) {
	w, _, err := engine.Get[rows.Progress](r, a.Publisher)
	if err != nil {
		return RoleState{}, err
	}
	request, _, err := engine.Get[rows.Requests](r, a.Publisher)
	if err != nil {
		return RoleState{}, err
	}
	known := s.Known(a.Publisher)
	parts := exchange.FormatNames(known.Runs.LeftNames())
	st := RoleState{Assignment: assignmentOf(a), Stand: rows.StandOf(w, request), Pending: int(w.Pending),
		Walks: int(w.Scans), Filling: request.Fill != nil, Following: request.Follow != nil,
		Multihashes: w.Multihashes, OffChain: len(parts) > 0, OffChainParts: parts, Addrs: known.Info.Addrs,
		LastError: known.Info.LastError}
	st.Behind = st.Pos < w.Mark.Pos
	abandoned := a.Abandoned(known.Runs)
	st.addSpans(a, abandoned)
	if s.Frozen.Load() && a.Role == rows.RoleOwner {
		if at := known.Info.Frozen; at.Pos < st.Pos {
			st.Passed, st.Stand = st.Stand, at
		}
		if len(a.Above) > 0 {
			// Some ads newer than st.Stand were applied. When no ad is pending any more, the checkpoint has passed all of these ads. The
			// height of the checkpoint is then an upper bound on their heights.
			st.Top, st.Unsure = w.Height, w.Pending > 0 || w.Scans > 0
		}
		st.LeftOut = known.LeftOut
	}
	if a.Role == rows.RoleHolder {
		if st.AlsoHeight, err = alsoHeight(s, r, a, st.Stand); err != nil {
			return RoleState{}, err
		}
	}
	ingests := a.Role == rows.RoleOwner && !s.Frozen.Load()
	hasUnmeasuredTail := len(a.Above) > 0 && st.AlsoHeight == 0
	if ingests || hasUnmeasuredTail {
		st.AppliedAbove = w.Above + w.Height - min(st.Height, w.Height)
	}
	if ingests && request.Skipped != nil {
		if err := st.subtractSkipped(s, r, w, request); err != nil {
			return RoleState{}, err
		}
	}
	if ingests && request.Skipped == nil && !st.Behind {
		if st.AboveHeight, err = chains.NewestDoneHeight(r, a.Publisher, w, maxCountedAds); err != nil {
			return RoleState{}, err
		}
	}
	if st.BeyondGap, err = st.newestBeyondGap(s, r, w); err != nil {
		return RoleState{}, err
	}
	st.Ahead = w.Height - min(st.Height, w.Height) + w.Above + w.Pending
	scans, err := chains.ListScans(r, a.Publisher, w)
	if err != nil {
		return RoleState{}, err
	}
	for _, sc := range scans {
		if sc.Trouble.Attempts > 0 {
			st.Gaps++
		}
	}
	chain := chainRows{r: r, secret: s.KeySecret, assignment: a, progress: w, request: request, scans: scans, runEnds: s.RunEnds}
	if st.Layout, err = chain.layout(known, st.Stand, st.Passed); err != nil {
		return RoleState{}, err
	}
	st.addAbandoned(abandoned)
	order, err := chain.order(s, known)
	if len(order) > 1 {
		st.Layout = cmp.Or(st.Layout, new(Layout))
		st.Layout.Order = order
	}
	return st, err
}

// addSpans sets the fields Spans, Filled and Borrowed. It omits each borrowed range that no walk has reached, because the counts in
// RoleState include none of that range's ads.
func (st *RoleState) addSpans(a rows.Assignment, abandoned map[rows.Range]rows.ChainID) {
	for _, s := range a.Spans {
		_, isAbandoned := abandoned[s.Range]
		st.Filled = st.Filled || s.Filled && !isAbandoned
		st.Spans = append(st.Spans, s.Range)
	}
	for _, l := range a.Loans {
		if l.Last != 0 && a.Role == rows.RoleOwner {
			st.Borrowed = append(st.Borrowed, l.Range)
		}
	}
}

// newestBeyondGap returns the value of st.BeyondGap. If a failed ad blocks the checkpoint, the field is set even if the heights of the
// tail are known. Heights are not enough to compare such tails: the publisher may fork within the tail, and two replicas can then have
// different ads at the same height.
func (st *RoleState) newestBeyondGap(s *state.State, r engine.Reader, w rows.Progress) (cid.Cid, error) {
	if st.AppliedAbove == 0 || w.Scans == 0 && st.AboveHeight == 0 {
		return cid.Undef, nil
	}
	if w.Scans == 0 {
		if stuck, err := chains.IsStuck(r, st.Publisher, w); err != nil || !stuck {
			return cid.Undef, err
		}
	}
	return chains.NewestApplied(s, r, st.Publisher, w)
}

// alsoHeight returns the value of RoleState.AlsoHeight for a former owner that reports the given checkpoint.
func alsoHeight(s *state.State, r engine.Reader, a rows.Assignment, stand rows.Stand) (uint64, error) {
	if len(a.Above) != 2 || a.HasFilledSpans() {
		return 0, nil
	}
	newest, known, err := engine.GetRow(r, s.KeySecret.LedgerKey(a.Above[1]), rows.Decode[rows.Ledger])
	if err != nil || !known {
		return 0, err
	}
	by, err := s.Peers.Name(r, newest.Publisher)
	p := s.Known(a.Publisher)
	isPassed := p.Progress.Epoch < newest.Pos && newest.Pos <= stand.Pos
	if err != nil || by != a.Publisher || !isPassed {
		return 0, err
	}
	if p.Runs.At(stand.Pos).Height != stand.Height {
		// The height of the reported checkpoint is only an estimate, so it could not be compared with the exact height of the former
		// owner's newest ad.
		return 0, nil
	}
	return p.Runs.At(newest.Pos).Height, nil
}

// subtractSkipped removes the skipped ads that an owner has yet to fetch from st.AppliedAbove. If it cannot determine which ads are
// missing, st.AppliedAbove remains an upper bound.
func (st *RoleState) subtractSkipped(s *state.State, r engine.Reader, w rows.Progress, request rows.Requests) error {
	failed, err := chains.FailedSkipped(r, st.Publisher, w, request, maxCountedAds)
	if err != nil {
		return err
	}
	// st.AppliedAbove includes the difference between the heights of the real and the reported checkpoint. That difference is a number of
	// ads only if both checkpoints are on the same branch.
	onSameBranch := !st.Behind || s.Known(st.Publisher).Runs.At(st.Pos).Height == st.Height
	switch {
	case len(failed) > 0 && onSameBranch && uint64(len(failed)) <= st.AppliedAbove:
		st.FailedSkipped = failed
		st.Pending += len(failed)
		st.AppliedAbove -= uint64(len(failed))
	case st.Behind:
	case w.Above > maxCountedAds:
		st.Behind = true
	default:
		// A gap in the chain has stopped the checkpoint before all of the skipped ads. The reported checkpoint therefore does not lag
		// behind the real one, and only the ledger shows which content is missing.
		skipped, err := chains.CountSkippedAbove(s, r, st.Publisher, w)
		st.AppliedAbove -= skipped
		st.Unordered = skipped > 0
		return err
	}
	return nil
}

// Uncounted reports whether AppliedAbove is only an upper bound.
func (st RoleState) Uncounted() bool { return st.Unsure || st.Behind && len(st.FailedSkipped) == 0 }
