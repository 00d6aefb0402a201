package copies

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/store"
)

// This file transfers the data of a merge (store.Merger). A merge needs up to four requests, each of which sets one field of
// MergeRequest. Each response ends with a frame that has frame.End set.
//
//  1. Summarize: the source's summaries of some chains.
//  2. Describe: the ads that the source has, relative to the state in the target's summaries.
//  3. Measure: the size of the selected content, unless the target has room for the source's whole store (measure.go).
//  4. Selections: the records, their providers and their postings, and then the summaries again.

// MergeRequest asks the source for one step of a merge. Exactly one field is set; the list above describes the response to each.
type MergeRequest struct {
	Summarize  []peer.ID
	Describe   []store.ChainSummary
	Measure    []store.Selection
	Selections []store.Selection
}

// mergeFrame is one message in the response to a MergeRequest.
type mergeFrame struct {
	// Process identifies the source's process, so that the target detects a restart during the merge. The source can lose content in a
	// restart, and its summaries would not show that loss.
	Process   string
	Summaries []store.ChainSummary
	// StoreBytes is the size of the source's store. It is 0 if the source runs a release that cannot measure selections.
	StoreBytes int64
	// SelectedBytes answers MergeRequest.Measure. It omits the publishers without selected postings.
	SelectedBytes map[peer.ID]int64
	// Withheld lists the selected chains whose postings the target needs, but which the source cannot supply because it is damaged.
	// Summaries omits those chains.
	Withheld []peer.ID
	// Chain starts the description of a chain. Its lists Tail, Passed and Applied can be long, so they are sent in later frames, in the
	// fields of the same names.
	Chain        *store.Chain
	Tail, Passed []store.ChainAd
	Applied      []uint64
	Records      []store.MergedRecord
	Providers    []store.MergedProvider
}

const (
	// adsAtOnce and keysAtOnce are the numbers of items per frame.
	adsAtOnce  = 1 << 12
	keysAtOnce = 1 << 18
	// After each page of a scan, a merge pauses for scanRest times as long as the page took, so that lookups stay fast.
	scanRest     = 3
	maxScanPause = time.Second
)

// damagedSource is the value of MergeResult.Obstacle for a chain that the source has listed in mergeFrame.Withheld.
const damagedSource = "the other replica is damaged, and may have lost some of the content that this one needs"

// pacer returns a function that the caller calls after each page of a scan, and that pauses as scanRest requires.
func pacer(ctx context.Context) func() error {
	resumed := time.Now()
	return func() error {
		wait.For(ctx, min(scanRest*time.Since(resumed), maxScanPause))
		resumed = time.Now()
		return ctx.Err()
	}
}

// processID returns a random string that stays the same until the indexer restarts; see mergeFrame.Process.
func (h *Handler) processID() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.process == "" {
		h.process = rand.Text()
	}
	return h.process
}

// sendMerge answers a MergeRequest.
//
// A damaged source, which has lost postings, still has its records. It can therefore supply removals and metadata updates. It must do so,
// because it can later restore its postings only from a replica that has applied the same removals and updates.
//
// A damaged source cannot supply content, however. If the target selects new content of a chain, such a source omits that chain from its
// final summaries, which makes the target abandon the merge of that chain.
func (h *Handler) sendMerge(ctx context.Context, q Request, abort context.CancelFunc, send func(frame) error) error {
	publishers, damaged := q.Merge.Summarize, h.isDamaged()
	last := &mergeFrame{Process: h.processID(), StoreBytes: h.storeBytes()}
	var withContent map[peer.ID]bool
	if publishers == nil {
		progress := NewProgress(h.Self, q.From, len(q.Merge.Describe)+len(q.Merge.Measure)+len(q.Merge.Selections))
		release, err := h.admit(q.From, &servedCopy{progress, abort})
		if err != nil {
			return err
		}
		defer release()
		pause := pacer(ctx)
		paced := func(f frame) error { return errors.Join(send(f), pause()) }
		switch {
		case len(q.Merge.Describe) > 0:
			err = h.sendChains(ctx, q.Merge.Describe, paced)
		case len(q.Merge.Measure) > 0:
			last.SelectedBytes, err = h.measureSelected(ctx, q.Merge.Measure, func() error { return paced(frame{}) })
		default:
			withContent, err = h.sendSelected(ctx, q.Merge.Selections, damaged, progress, paced)
		}
		if err != nil {
			return err
		}
	}
	for _, s := range q.Merge.Selections {
		publishers = append(publishers, s.Publisher)
	}
	damaged = damaged || h.isDamaged()
	for _, publisher := range publishers {
		if damaged && withContent[publisher] {
			last.Withheld = append(last.Withheld, publisher)
			continue
		}
		summary, keeps, err := h.Store.Merger.Summary(publisher)
		if err != nil {
			return err
		}
		if damaged {
			// Make the summary differ from the one that this store will send once it is repaired. The target repeats a merge only if a
			// summary has changed. Without this difference, the target would never ask again for the content that the damaged store has
			// withheld.
			summary.Other++
		}
		if keeps {
			last.Summaries = append(last.Summaries, summary)
		}
	}
	return send(frame{Merge: last, End: true})
}

func (h *Handler) sendChains(ctx context.Context, theirs []store.ChainSummary, send func(frame) error) error {
	// Send empty frames during the scan, which can be long, so that the target does not time out.
	chains, err := h.Store.Merger.Describe(ctx, theirs, func() error { return send(frame{}) })
	if err != nil {
		return err
	}
	for _, chain := range chains {
		header := chain
		header.Tail, header.Passed, header.Applied = nil, nil, nil
		frames := []mergeFrame{{Chain: &header}}
		for page := range slices.Chunk(chain.Tail, adsAtOnce) {
			frames = append(frames, mergeFrame{Tail: page})
		}
		for page := range slices.Chunk(chain.Passed, adsAtOnce) {
			frames = append(frames, mergeFrame{Passed: page})
		}
		for page := range slices.Chunk(chain.Applied, keysAtOnce) {
			frames = append(frames, mergeFrame{Applied: page})
		}
		for _, f := range frames {
			if err := send(frame{Merge: &f}); err != nil {
				return err
			}
		}
	}
	return nil
}

// sendSelected sends the selected records and their postings. It returns the publishers for which any postings were selected. If the store
// is damaged, sendSelected omits the records with selected postings, because some of those postings may be lost.
func (h *Handler) sendSelected(
	ctx context.Context, selections []store.Selection, damaged bool, p *Progress, send func(frame) error,
) (withContent map[peer.ID]bool, err error) {
	ids := &idSet{}
	withContent = make(map[peer.ID]bool)
	merger := h.Store.Merger
	err = merger.Export(ctx, selections, func(records []store.MergedRecord, providers []store.MergedProvider) error {
		page := &mergeFrame{Providers: providers}
		for _, r := range records {
			if len(r.Generations) > 0 {
				withContent[r.Publisher] = true
				if damaged {
					continue
				}
			}
			page.Records = append(page.Records, r)
			for _, gen := range r.Generations {
				ids.add(gen.ID)
			}
		}
		return send(frame{Merge: page})
	})
	if err != nil || ids.n == 0 {
		return withContent, err
	}
	return withContent, h.sendPostings(store.Hash{}, ids, 1, p, send)
}

// request sends a MergeRequest, and passes each frame but the last to handle, which may be nil. It returns the last frame.
func (c *Client) request(ctx context.Context, base string, q MergeRequest, handle func(frame) error) (last mergeFrame, err error) {
	err = c.open(ctx, base, Request{Merge: &q}, func(f frame) (bool, error) {
		switch {
		case f.End && f.Merge != nil:
			last = *f.Merge
			return true, nil
		case f.End || handle == nil:
			return true, errFrame
		}
		return false, handle(f)
	})
	return last, err
}

// Summaries returns another indexer's summaries of the chains that it keeps. base is the URL of its find API.
func (c *Client) Summaries(ctx context.Context, base string, publishers []peer.ID) ([]store.ChainSummary, error) {
	last, err := c.request(ctx, base, MergeRequest{Summarize: publishers}, nil)
	return last.Summaries, err
}

// Merge merges another indexer's replicas into this store. own has this store's summaries of the chains to merge. Merge returns a result
// for each chain that it has attempted, and calls stopSync for each publisher before it records that chain's progress. It loads at most
// about maxBytes, unless maxBytes is negative. Merge must not run concurrently with Run.
func (c *Client) Merge(
	ctx context.Context, base string, own []store.ChainSummary, maxBytes int64, p *Progress, stopSync func(peer.ID),
) ([]store.MergeResult, error) {
	described := describedChains{asked: make(map[peer.ID]*store.ChainSummary)}
	for _, summary := range own {
		described.asked[summary.Publisher] = &summary
	}
	before, err := c.request(ctx, base, MergeRequest{Describe: own}, described.add)
	if err != nil {
		return nil, err
	}
	merge, err := c.Store.Merger.Begin(ctx, described.chains, c.MayPublish, pacer(ctx))
	if err != nil {
		return nil, err
	}
	if maxBytes >= 0 && before.StoreBytes > maxBytes {
		if err := c.limitMerge(ctx, base, merge, maxBytes); err != nil {
			return nil, err
		}
	}
	selections := merge.Selections()
	if len(selections) == 0 {
		return merge.Results(), nil
	}
	after, err := c.loadSelected(ctx, base, merge, selections, p)
	if err != nil {
		return nil, err
	}
	if after.Process != before.Process {
		return nil, errors.New("the indexer has restarted during the merge")
	}
	for _, s := range selections {
		stopSync(s.Publisher)
	}
	if err := merge.Commit(ctx, after.Summaries); err != nil {
		return nil, err
	}
	results := merge.Results()
	for i, r := range results {
		if slices.Contains(after.Withheld, r.Publisher) {
			// Report an obstacle instead of an error. An error would make the caller retry, and the damaged source would withhold the
			// chain again.
			results[i].Obstacle, results[i].Err = damagedSource, nil
		}
	}
	return results, nil
}

// describedChains collects the response to MergeRequest.Describe.
type describedChains struct {
	asked         map[peer.ID]*store.ChainSummary
	chains        []store.Chain
	ads, compared int
}

func (d *describedChains) add(f frame) error {
	part := f.Merge
	switch {
	case part == nil:
		return nil
	case part.Chain != nil && d.asked[part.Chain.Publisher] != nil:
		part.Chain.Target = *d.asked[part.Chain.Publisher]
		delete(d.asked, part.Chain.Publisher)
		d.chains = append(d.chains, *part.Chain)
	case part.Chain != nil || len(d.chains) == 0:
		return errFrame
	}
	chain := &d.chains[len(d.chains)-1]
	chain.Tail = append(chain.Tail, part.Tail...)
	chain.Passed = append(chain.Passed, part.Passed...)
	chain.Applied = append(chain.Applied, part.Applied...)
	d.ads += len(part.Tail) + len(part.Passed)
	d.compared += len(part.Applied)
	// The source chooses the chains by estimates of their sizes, so a valid response can exceed the limits. Reject the response only if it
	// is more than four times as large as a limit.
	if d.ads > 4*store.MaxMergedAds || d.compared > 4*store.MaxComparedAds {
		return fmt.Errorf("%w: it describes too many advertisements", errFrame)
	}
	return nil
}

// loadSelected loads the records and postings of a merge durably, and returns the last frame.
func (c *Client) loadSelected(
	ctx context.Context, base string, merge *store.Merge, selections []store.Selection, p *Progress,
) (last mergeFrame, err error) {
	load, err := c.Store.Bulk.Loader(loadName)
	if err != nil {
		return last, err
	}
	end := sync.OnceValue(load.End)
	// On an error path, the result of end is ignored. If the load stays unfinished, the next copy or merge ends it.
	defer end()
	ids := make(map[uint64]uint64)
	var received []store.Posting
	last, err = c.request(ctx, base, MergeRequest{Selections: selections}, func(f frame) (err error) {
		if f.Merge != nil {
			return errors.Join(merge.AddRecords(f.Merge.Records, ids), merge.AddProviders(f.Merge.Providers))
		}
		if received, err = f.appendPostings(received[:0], &idMap{sparse: ids}); err != nil {
			return err
		}
		p.add(len(received), store.Hash(f.Next))
		return load.Put(received, nil)
	})
	if err != nil {
		return last, err
	}
	return last, end()
}
