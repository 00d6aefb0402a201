package copies

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/cluster/httpclients/redirect"
	"github.com/signpost-index/signpost/store"
)

// Copy is the state of a copy in progress. The caller persists it through Client.Save.
type Copy struct {
	Number uint64    // distinguishes successive copies
	Since  time.Time // start time
	From   peer.ID   // the source indexer
	Find   string    // base URL of the source's find API
	Parts  []Part    // the chain parts to copy, as the source first reported them
	Begun  bool      // the source indexer has sent its first response
	Room   int64     // the target's free space in bytes when the copy was planned
	// HasLedger is true once the target has started to receive the ledger. All postings are durable by then, and the target's store may
	// already have ledger entries for the ads of Parts.
	HasLedger bool
}

// Client copies content from other indexers into a store.
type Client struct {
	Store *store.Store
	HTTP  *http.Client // must not have an overall timeout
	Token string
	Self  peer.ID
	// MemoryBytes limits the memory used to map record IDs. A lower limit causes more passes over the source's index.
	MemoryBytes uint64
	// MayPublish reports whether the indexer's policy allows publisher to advertise content for provider. Only merges use it.
	MayPublish func(publisher, provider peer.ID) bool
	// Save persists the state of a copy.
	Save func(*Copy) error
}

var (
	// ErrNothing reports that the source indexer no longer stores any of the content being copied.
	ErrNothing = errors.New("the indexer no longer has the content")
	errFrame   = errors.New("malformed response")
)

const (
	// keepAlivesPerTimeout is the number of empty frames that Ask requests within its timeout.
	keepAlivesPerTimeout = 8
	// maxAskTimeouts limits the whole duration of Ask, as a multiple of its timeout.
	maxAskTimeouts = 6
)

// Ask asks another indexer which of the wanted sections of publishers' chains it stores. base is the URL of that
// indexer's find API.
//
// The timeout limits the time without progress, not the whole call, because a busy indexer needs several milliseconds for each publisher.
// If the caller gave up on a source that is merely slow, it might have to fetch a whole index from the publishers instead.
func (c *Client) Ask(ctx context.Context, base string, wanted []Part, timeout time.Duration) (a Answer, err error) {
	ctx, cancel := context.WithTimeout(ctx, maxAskTimeouts*timeout)
	defer cancel()
	silence := time.AfterFunc(timeout, cancel)
	q := Request{Ask: true, Parts: wanted, KeepAlive: timeout / keepAlivesPerTimeout}
	err = c.open(ctx, base, q, func(f frame) (bool, error) {
		silence.Reset(timeout)
		if f.Has != nil {
			a = *f.Has
		}
		return f.Has != nil, nil
	})
	if !silence.Stop() && err != nil {
		err = fmt.Errorf("no response for %v: %w", timeout, context.DeadlineExceeded)
	}
	return a, err
}

// Acknowledge tells another indexer that the content from an earlier copy is durable in this store; see [Request.Taken].
func (c *Client) Acknowledge(ctx context.Context, base string, taken map[peer.ID]uint64) error {
	return c.open(ctx, base, Request{Ask: true, Taken: taken}, func(f frame) (bool, error) {
		if f.Has == nil {
			return true, errFrame
		}
		return true, nil
	})
}

// open sends a request and calls handleFrame for each frame of the response, until handleFrame reports the last frame
// or fails. A frame's Postings are valid only during the call.
func (c *Client) open(ctx context.Context, base string, q Request, handleFrame func(frame) (last bool, err error)) error {
	u, err := url.Parse(base)
	if err != nil {
		return err
	}
	q.From = c.Self
	var body bytes.Buffer
	if err := gob.NewEncoder(&body).Encode(q); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, u.JoinPath(Path).String(), &body)
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+c.Token)
	waits := time.AfterFunc(stallTimeout, cancel)
	defer waits.Stop()
	resp, err := redirect.Do(c.HTTP, req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return api.ReadStatusError(resp)
	}
	in := &io.LimitedReader{R: resp.Body}
	dec := gob.NewDecoder(in)
	var f frame
	for {
		f = frame{Postings: f.Postings[:0]} // the decoder reuses the buffer
		in.N = maxFrame
		waits.Reset(stallTimeout)
		err := dec.Decode(&f)
		if waits.Stop(); err != nil {
			return fmt.Errorf("%w: %w", errFrame, err)
		}
		if last, err := handleFrame(f); last || err != nil {
			return err
		}
	}
}

// loadName is the name of the bulk load. All copies share it, because only one runs at a time.
const loadName = "copy"

// Run copies content until all of it is durable. After an error, calling Run again resumes the copy. Parts that the
// source no longer has are dropped from cp, and Run returns ErrNothing if none remain.
func (c *Client) Run(ctx context.Context, cp *Copy, p *Progress) error {
	// Before a new copy starts, end any unfinished earlier bulk load. Resuming that load could omit content: a load skips every provider
	// that was removed after the load started, even if the provider has since returned.
	if !cp.Begun {
		if err := c.End(); err != nil {
			return err
		}
	}
	load, err := c.Store.Bulk.Loader(loadName)
	if err != nil {
		return err
	}
	for at := cp.resumePoint(load.Cursor()); at.Record != math.MaxUint64; {
		in := &incoming{c: c, cp: cp, load: load, at: at, p: p}
		q := Request{Parts: cp.Parts, Place: at, Most: c.MemoryBytes / idBytes, MapBytes: c.MemoryBytes}
		if err := c.open(ctx, cp.Find, q, in.take); err != nil {
			return fmt.Errorf("copy from %s: %w", cp.From, err)
		}
		at = Place{Record: in.at.Until}
		if err := load.Put(nil, cp.cursor(at)); err != nil {
			return err
		}
	}
	return load.Flush()
}

// End ends the bulk load and discards its resume point.
func (c *Client) End() error {
	load, err := c.Store.Bulk.Loader(loadName)
	if err != nil {
		return err
	}
	return load.End()
}

func (cp *Copy) cursor(at Place) []byte {
	b := binary.BigEndian.AppendUint64(nil, cp.Number)
	b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, at.Record), at.Until)
	return append(b, at.Hash[:]...)
}

// resumePoint decodes a stored cursor to the point at which this copy resumes. If the cursor belongs to another copy,
// it returns the starting point.
func (cp *Copy) resumePoint(cursor []byte) (at Place) {
	if len(cursor) == 24+len(at.Hash) && binary.BigEndian.Uint64(cursor) == cp.Number {
		at = Place{binary.BigEndian.Uint64(cursor[8:]), binary.BigEndian.Uint64(cursor[16:]), store.Hash(cursor[24:])}
	}
	return at
}

// incoming holds the state of the receiving indexer during one pass of a copy.
type incoming struct {
	c               *Client
	cp              *Copy
	load            *store.Loader
	at              Place
	p               *Progress
	tops            map[peer.ID]cid.Cid // the newest ad to copy, by publisher; nil before the first frame
	removalsApplied map[peer.ID]uint64  // the values of LoadRecord.RemovalsApplied, by publisher
	postingsFlushed bool                // all postings of the pass have been received and flushed
	// hasAllRecords is true once the first postings have arrived, because the source sends all records before any postings.
	hasAllRecords bool
	ids           idMap
	ps            []store.Posting
}

func (in *incoming) take(f frame) (last bool, err error) {
	if f.Has != nil {
		in.postingsFlushed = in.tops != nil
		if err := in.updateParts(*f.Has); err != nil || !in.postingsFlushed {
			return false, err
		}
		return false, in.load.Flush()
	}
	mustFollowPostings := f.End || len(f.Ledger) > 0
	if in.tops == nil || mustFollowPostings && !in.postingsFlushed {
		return true, errFrame
	}
	if len(f.Ledger) > 0 && !in.cp.HasLedger {
		in.cp.HasLedger = true
		if err := in.c.Save(in.cp); err != nil {
			return true, err
		}
	}
	if f.End || in.postingsFlushed {
		return f.End, in.c.Store.Bulk.AddLedger(f.Ledger)
	}
	if f.Until != 0 {
		in.at.Until = f.Until
		in.p.setPass(in.at.Record, f.Until, f.EndID)
	}
	if len(f.Next) > 0 {
		return false, in.postings(f)
	}
	if in.hasAllRecords { // all records precede the postings
		return true, errFrame
	}
	return false, in.records(f)
}

// updateParts processes the source indexer's list of the content that it can provide. The first list is saved as the
// plan of the copy. If an entry is missing or has changed in a later list, it is dropped from the plan.
func (in *incoming) updateParts(a Answer) error {
	cp, before := in.cp, len(in.cp.Parts)
	for i := range a.Parts {
		if err := in.c.replaceUnknownMark(&a.Parts[i]); err != nil {
			return err
		}
	}
	now := byPublisher(a.Parts)
	if cp.Begun {
		cp.Parts = slices.DeleteFunc(cp.Parts, func(p Part) bool {
			has, ok := now[p.Publisher]
			startsElsewhere := has.From.Defined() && has.From != p.From
			// If the source was not behind this indexer at the start of the copy but is now, it must have been restored from a snapshot.
			// It may then have content again that the publisher has removed.
			wasRestored := has.Behind && !p.Behind
			return !ok || has.Life != p.Life || startsElsewhere || wasRestored
		})
	} else {
		cp.Parts = a.Parts
	}
	if len(cp.Parts) == 0 {
		return ErrNothing
	}
	in.tops = make(map[peer.ID]cid.Cid, len(cp.Parts))
	in.removalsApplied = make(map[peer.ID]uint64)
	for _, p := range cp.Parts {
		in.tops[p.Publisher] = p.Top
		applied, err := in.c.removalsAppliedBySource(now[p.Publisher])
		if err != nil {
			return err
		}
		in.removalsApplied[p.Publisher] = applied
	}
	if cp.Begun && len(cp.Parts) == before {
		return nil
	}
	cp.Begun = true
	return in.c.Save(cp)
}

// replaceUnknownMark corrects p.Mark, the source's checkpoint, for a part with off-chain content. If the source has missed a later fork,
// its checkpoint is on a branch that this store has never read. The store then cannot tell which removals the source has applied, and
// would apply all removals of the chain to the copy, even those that are older than the copied content.
//
// To prevent that, replaceUnknownMark sets p.Mark to the ad just before the part (p.From), provided that this store knows that ad.
func (c *Client) replaceUnknownMark(p *Part) error {
	if p.Left == 0 || !p.Behind || !p.From.Defined() {
		return nil
	}
	_, knowsMark, err := c.positionOf(p.Publisher, p.Mark)
	if err != nil || knowsMark {
		return err
	}
	_, knowsStart, err := c.positionOf(p.Publisher, p.From)
	if knowsStart {
		p.Mark = p.From
	}
	return err
}

// positionOf returns the position of an ad in this store's chain of the publisher.
func (c *Client) positionOf(publisher peer.ID, ad cid.Cid) (pos uint64, known bool, err error) {
	state, known, err := c.Store.AdState(ad)
	return uint64(state.Pos), err == nil && known && state.Publisher == publisher, err
}

// removalsAppliedBySource returns the position in this store up to which the source of a part is known to have applied the removals. It
// returns 0 for a part without off-chain content, because the position of such a part already orders it correctly among the removals.
//
// Off-chain content is loaded at a position below all ads of the chain, so every removal seems to be newer than that content. Without the
// returned bound, a removal from before the fork would therefore delete what the abandoned branch has later added to the same context ID.
func (c *Client) removalsAppliedBySource(p Part) (uint64, error) {
	if p.Left == 0 {
		return 0, nil
	}
	mark, known, err := c.positionOf(p.Publisher, p.Mark)
	switch {
	case err != nil:
		return 0, err
	case known:
		return mark, nil
	case p.Behind:
		return 0, nil
	}
	return uint64(p.Since.Pos), nil
}

// records stores a frame's providers and records, even those that the policy now blocks. The policy was checked when this indexer took
// over the chain, and lookups hide the records of providers that have been blocked since. If the copy omitted those records, this indexer
// would report a range without having all of its content. Lookups would then return "not found" once the provider is unblocked.
func (in *incoming) records(f frame) error {
	for _, p := range f.Providers {
		removed, err := in.load.Removed(p.ID)
		if err == nil && !removed && in.tops[p.Publisher].Defined() {
			err = in.c.Store.RegisterProvider(p)
		}
		if err != nil {
			return err
		}
	}
	f.Records = slices.DeleteFunc(f.Records, func(r store.StoredRecord) bool { return !in.tops[r.Publisher].Defined() })
	taken := make([]store.LoadRecord, len(f.Records))
	for n, r := range f.Records {
		taken[n] = r.LoadRecord
		taken[n].Top = in.tops[r.Publisher]
		taken[n].RemovalsApplied = in.removalsApplied[r.Publisher]
	}
	ids, err := in.load.Add(taken)
	for n, id := range ids {
		for _, there := range f.Records[n].IDs {
			in.ids.set(there, id)
		}
	}
	return err
}

const postingBytes = len(store.Hash{}) + 8

// appendPostings appends the frame's postings to dst, and replaces the source's record IDs with local ones. It omits the postings whose
// record has no local ID in ids.
func (f frame) appendPostings(dst []store.Posting, ids *idMap) ([]store.Posting, error) {
	if len(f.Next) != len(store.Hash{}) || len(f.Postings)%postingBytes != 0 {
		return nil, errFrame
	}
	for b := f.Postings; len(b) > 0; b = b[postingBytes:] {
		if id := ids.local(binary.BigEndian.Uint64(b[len(f.Next):])); id != 0 {
			dst = append(dst, store.Posting{Hash: store.Hash(b[:len(f.Next)]), ID: id})
		}
	}
	return dst, nil
}

func (in *incoming) postings(f frame) (err error) {
	in.hasAllRecords = true
	if in.ps, err = f.appendPostings(in.ps[:0], &in.ids); err != nil {
		return err
	}
	next := store.Hash(f.Next)
	// The source sends the zero hash to signal the end of the postings. As a resume point, however, the zero hash means the start. Store
	// the maximum hash instead, so that a pass that is interrupted now does not repeat all postings.
	if in.at.Hash = next; next == (store.Hash{}) {
		in.at.Hash = store.Hash(bytes.Repeat([]byte{0xff}, len(next)))
	}
	in.p.add(len(in.ps), next)
	return in.load.Put(in.ps, in.cp.cursor(in.at))
}
