package factlog_test

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
	model "github.com/signpost-index/signpost/internal/testutil/segmentmodel"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

var sequences = flag.Uint64("sequences", 0, "the number of sequences in TestTablesEqualTheFold; 0 selects the default")

const publisher = peer.ID("publisher")

// TestTablesEqualTheFold gives a store the entries of several writers, in any order that preserves what each writer knew. After each
// batch, its tables must equal the model's fold of those entries, and all invariants must hold. A second store, which gets only what the
// first has kept, must end with the same tables.
func TestTablesEqualTheFold(t *testing.T) {
	n := *sequences
	if n == 0 {
		n = 60
		if testing.Short() {
			n = 10
		}
	}
	first := seedtest.Seed(t)
	for seed := first; seed < first+n && !t.Failed(); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runSequence(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}

func runSequence(t *testing.T, rng *rand.Rand) {
	h := newHistory(rng)
	for range 150 {
		h.step()
	}
	stepAds := pick(rng, []int{1, 2, 256})
	o := openOwner(t, vfs.NewCrashableMem(), stepAds)
	forgetAfter := rng.IntN(10*len(h.all) + 1)
	for len(beyond(h.all, o.entries)) > 0 {
		missing := beyond(pick(rng, h.writers).log, o.entries)
		batch := missing[:min(len(missing), 1+rng.IntN(12))]
		if len(batch) == 0 {
			continue
		}
		o.follow(t, translate(batch))
		o.entries = append(o.entries, batch...)
		o.check(t, h)
		if o.forgotten == 0 && len(o.entries) > forgetAfter {
			o.forget(t, h)
			return
		}
		if rng.IntN(40) == 0 {
			storetest.Must(t, o.s.Sync())
			entries := o.entries
			o = openOwner(t, o.fs.CrashClone(vfs.CrashCloneCfg{}), stepAds)
			o.entries = entries
		}
	}

	storetest.Must(t, o.s.Sync())
	second := openOwner(t, vfs.NewCrashableMem(), stepAds)
	second.entries, second.isSecondHand = o.entries, true
	for {
		entries, err := o.logs.EntriesBeyond(publisher, second.logs.Lengths(publisher), 1+rng.IntN(30))
		storetest.Must(t, err)
		if len(entries) == 0 {
			break
		}
		second.follow(t, entries)
	}
	second.check(t, h)
}

// owner is a store, and the entries that it has been given.
type owner struct {
	fs        *vfs.MemFS
	s         *state.State
	logs      *factlog.Store
	entries   []model.Entry
	forgotten model.Time
	// isSecondHand is true if the store has not seen the obsolete entries, and so may have an older description of a context.
	isSecondHand bool
}

func openOwner(t *testing.T, fs *vfs.MemFS, stepAds int) *owner {
	cfg := storetest.Config(fs)
	cfg.StepAds = stepAds
	s := state.New(engine.New(cfg))
	s.Reclaims = engine.NewTask("", nil)
	logs := factlog.New(s)
	// No task runs in the background, so that the test sees each step, and no reader adds entries of its own.
	storetest.Must(t, s.Open(func() error { return errors.Join(s.Load(), logs.Load()) }))
	t.Cleanup(func() { storetest.Must(t, s.Close()) })
	return &owner{fs: fs, s: s, logs: logs}
}

func (o *owner) follow(t *testing.T, entries []facts.Entry) {
	t.Helper()
	_, err := o.logs.Update("follow", publisher, func(tx *factlog.Tx) error { return tx.Follow(nil, entries) })
	storetest.Must(t, err)
}

// forget voids all segments, as an expiry does, and checks that nothing is left but the head.
func (o *owner) forget(t *testing.T, h *history) {
	for _, e := range o.entries {
		o.forgotten = max(o.forgotten, e.Time)
	}
	_, err := o.logs.Update("forget", publisher, func(tx *factlog.Tx) error {
		tx.Forget(segment.Time(o.forgotten))
		return nil
	})
	storetest.Must(t, err)
	o.check(t, h)
	o.follow(t, translate(o.entries))
	for _, prefix := range factlog.Prefixes {
		if n := storetest.CountRows(t, o.s, prefix); n > 0 && prefix != rows.PrefixHead {
			t.Errorf("%d rows with the prefix %c are left", n, prefix)
		}
	}
}

// check finishes the work that is done in steps, and compares the tables with the fold. It checks the invariants before each step.
func (o *owner) check(t *testing.T, h *history) {
	t.Helper()
	for busy := true; busy; {
		storetest.Must(t, storetest.Sound(o.s))
		_, err := o.logs.Update("catch up", publisher, func(tx *factlog.Tx) error {
			busy = tx.IsBehind()
			if busy {
				tx.CatchUp()
				return nil
			}
			busy = slices.ContainsFunc(tx.DirtyContexts(100), (*factlog.Context).IsUnsettled)
			return nil
		})
		storetest.Must(t, err)
	}
	want := model.Fold(o.entries, o.forgotten)
	storetest.Must(t, o.logs.View("compare", publisher, func(tx *factlog.Tx) error {
		return errors.Join(compareQueues(tx, want, h), compareAds(tx, want, h), o.compareContexts(tx, want, h))
	}))
	if o.forgotten != 0 {
		return
	}
	lengths := segment.Lengths{}
	for s, n := range lengthsOf(o.entries) {
		lengths[name(model.Name{Segment: s}).Segment] = uint32(n)
	}
	if got := o.logs.Lengths(publisher); !maps.Equal(got, lengths) {
		t.Fatalf("the log has the lengths %v, want %v", got, lengths)
	}
}

func compareAds(tx *factlog.Tx, want model.Chain, h *history) error {
	if tx.Head.Ads != uint64(len(want.Ads)) {
		return fmt.Errorf("the head counts %d advertisements, want %d", tx.Head.Ads, len(want.Ads))
	}
	for _, ad := range h.ads[1:] {
		got := tx.Ad(adID(ad.ID))
		_, isRead := want.Ads[ad.ID]
		if got.Read != isRead || got.Position != position(want.Positions[ad.ID]) {
			return fmt.Errorf("advertisement %d is at %s (read: %t), want %v", ad.ID, got.Position, got.Read, want.Positions[ad.ID])
		}
		if isRead && (got.Previous != adID(ad.Previous) || got.Kind != kinds[ad.Kind] || got.Context != contextKey(ad.Context)) {
			return fmt.Errorf("advertisement %d is %+v, want %+v", ad.ID, got, ad)
		}
		if (got.Waiver != nil) != want.Waived[ad.ID] {
			return fmt.Errorf("advertisement %d has the waiver %v, want one: %t", ad.ID, got.Waiver, want.Waived[ad.ID])
		}
		var gotItems, wantItems []segment.Name
		for _, item := range got.Items {
			gotItems = append(gotItems, item.Name)
		}
		slices.SortFunc(gotItems, segment.Name.Compare)
		for _, item := range sortedNames(want.Items) {
			if want.Items[item].Ad.ID == ad.ID {
				wantItems = append(wantItems, name(item))
			}
		}
		if !slices.Equal(gotItems, wantItems) {
			return fmt.Errorf("advertisement %d has the items %v, want %v", ad.ID, gotItems, wantItems)
		}
	}
	return nil
}

// compareQueues checks that the queues list the work that the model finds.
func compareQueues(tx *factlog.Tx, want model.Chain, h *history) error {
	queued := make(map[facts.AdID]rows.Queue)
	for queue := rows.NotQueued + 1; queue < rows.NumQueues; queue++ {
		for _, a := range tx.Queue(queue, factlog.Page{Limit: len(h.ads)}) {
			queued[a.ID] = queue
		}
	}
	wantQueue, wantLink := make(map[model.AdID]rows.Queue), make(map[model.AdID]facts.Position)
	link := func(id model.AdID, queue rows.Queue, at model.Position) {
		if old, ok := wantLink[id]; !ok || position(at).Before(old) {
			wantQueue[id], wantLink[id] = queue, position(at)
		}
	}
	for _, e := range want.Unstored(nil) {
		wantQueue[e.Ad.ID] = rows.Unstored
	}
	for _, e := range want.Misplaced() {
		link(e.Ad.ID, rows.Misplaced, e.Position)
	}
	for _, cursor := range want.Cursors() {
		link(cursor.Ad, rows.Unread, cursor.Position)
	}
	for _, ad := range h.ads[1:] {
		a, got := tx.Ad(adID(ad.ID)), queued[adID(ad.ID)]
		if a.Link() != wantLink[ad.ID] {
			return fmt.Errorf("advertisement %d is linked at %s, want %s", ad.ID, a.Link(), wantLink[ad.ID])
		}
		if got == rows.Unread && a.Read && a.Body == nil && ad.Kind != model.Remove {
			continue // the store has dropped a body that is needed after all, which the model does not know
		}
		if got == rows.Refused && wantQueue[ad.ID] == rows.NotQueued && want.Waived[ad.ID] {
			continue // that queue only lists rejections
		}
		if got != wantQueue[ad.ID] {
			return fmt.Errorf("advertisement %d is in queue %d, want %d", ad.ID, got, wantQueue[ad.ID])
		}
	}
	return nil
}

func (o *owner) compareContexts(tx *factlog.Tx, want model.Chain, h *history) error {
	dirty := tx.DirtyContexts(h.contexts)
	for context := range h.contexts {
		got := tx.Context(contextKey(context))
		if removal := position(want.Positions[want.Newest(context, true)]); got.Removal() != removal {
			return fmt.Errorf("context %d has its newest removal at %s, want %s", context, got.Removal(), removal)
		}
		newest := want.Newest(context, false)
		if want.RemovedAfter(context, want.Positions[newest]) {
			newest = 0
		}
		if got.Newest() != adID(newest) {
			return fmt.Errorf("context %d has the newest advertisement %s, want %d", context, got.Newest(), newest)
		}
		items, hasRemoved := 0, false
		for _, item := range want.Items {
			if item.Ad.Context == context {
				items++
				hasRemoved = hasRemoved || want.RemovedAfter(context, want.PositionOf(item))
			}
		}
		if got.Items() != uint64(items) || got.HasRemovedItem() != hasRemoved {
			return fmt.Errorf("context %d has %d items (removed: %t), want %d (%t)",
				context, got.Items(), got.HasRemovedItem(), items, hasRemoved)
		}

		// The store may have deleted the newest description. It must then ask for a new one.
		description, wantDescription := got.Description(), want.Metadata[context]
		if description != nil && description.Name != name(wantDescription.Name) && !o.isSecondHand {
			return fmt.Errorf("context %d has the description %s, want %s", context, description.Name, name(wantDescription.Name))
		}
		isOutdated := items > 0 && newest != 0 && wantDescription.Metadata != newest
		if isOutdated && got.Outdated() != adID(newest) && !o.isSecondHand {
			return fmt.Errorf("context %d does not ask for the metadata of advertisement %d", context, newest)
		}
		isListed := slices.Contains(dirty, got)
		if hasRemoved && !isListed {
			return fmt.Errorf("context %d has a removed item, but is not dirty", context)
		}
		if outdated := got.Outdated(); !outdated.IsZero() && !isListed && tx.Ad(outdated).Waiver == nil && !isQueued(tx, outdated, h) {
			return fmt.Errorf("context %d is outdated, but neither it nor advertisement %s is listed", context, outdated)
		}
	}
	return nil
}

func isQueued(tx *factlog.Tx, id facts.AdID, h *history) bool {
	page := factlog.Page{Limit: len(h.ads)}
	return slices.Contains(slices.Concat(tx.Queue(rows.Unread, page), tx.Queue(rows.Misplaced, page)), tx.Ad(id))
}
