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
	"github.com/signpost-index/signpost/internal/bulk"
	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/postings"
)

// Copy is a copy under way. Its caller keeps it on disk.
type Copy struct {
	Number uint64    // tells one copy from the next
	Since  time.Time // when it began
	From   peer.ID   // the indexer that has the content
	Find   string    // base URL of its find API
	Parts  []Part    // as the indexer had them at first
	Begun  bool      // the other indexer has told what it has
}

// Client copies content from other indexers into a store.
type Client struct {
	Store *store.Store
	HTTP  *http.Client // without a time limit of its own
	Token string
	Self  peer.ID
	// MemoryBytes bounds what a copy needs for record IDs. With less it reads the other index more often.
	MemoryBytes uint64
	// MayPublish is the indexer's policy.
	MayPublish func(publisher, provider peer.ID) bool
	// Save writes the copy to disk.
	Save func(*Copy) error
}

var (
	// ErrNothing: the other indexer has nothing more of what is copied.
	ErrNothing = errors.New("the indexer no longer has the content")
	errFrame   = errors.New("unreadable answer")
)

// Ask asks the indexer that serves its find API at base what it has. taken tells it up to which position
// content that only it had, as the chains no longer have it, is on disk here.
func (c *Client) Ask(ctx context.Context, base string, wanted []Part, taken map[peer.ID]uint64) (a Answer, err error) {
	err = c.open(ctx, base, Request{Ask: true, Parts: wanted, Taken: taken}, func(f frame) (bool, error) {
		if f.Has == nil {
			return true, errFrame
		}
		a = *f.Has
		return true, nil
	})
	return a, err
}

// open sends a request, and calls take with the frames of the answer until take reports the last one.
func (c *Client) open(ctx context.Context, base string, q Request, take func(frame) (last bool, err error)) error {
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
	waits := time.AfterFunc(stalled, cancel)
	defer waits.Stop()
	resp, err := c.HTTP.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return api.ReadStatusError(resp)
	}
	in := &io.LimitedReader{R: resp.Body}
	dec := gob.NewDecoder(in)
	for {
		var f frame
		in.N = maxFrame
		waits.Reset(stalled)
		err := dec.Decode(&f)
		if waits.Stop(); err != nil {
			return fmt.Errorf("%w: %w", errFrame, err)
		}
		if last, err := take(f); last || err != nil {
			return err
		}
	}
}

// loadName is that of all copies, as there is one at a time.
const loadName = "copy"

// Run copies until all is on disk. After an error it can be called again, and goes on. Parts that the
// other indexer has not got any more are dropped from the copy. ErrNothing: none are left.
func (c *Client) Run(ctx context.Context, cp *Copy, p *Progress) error {
	if !cp.Begun { // a load that did not end takes providers that have come back since for removed
		if err := c.End(); err != nil {
			return err
		}
	}
	load, err := bulk.Of(c.Store).Loader(loadName)
	if err != nil {
		return err
	}
	for at := cp.place(load.Cursor()); at.Record != math.MaxUint64; {
		in := &incoming{c: c, cp: cp, load: load, at: at, p: p, ids: make(map[uint64]uint64)}
		if err := c.open(ctx, cp.Find, Request{Parts: cp.Parts, Place: at, Most: c.MemoryBytes / idBytes}, in.take); err != nil {
			return fmt.Errorf("copy from %s: %w", cp.From, err)
		}
		at = Place{Record: in.at.Until}
		if err := load.Put(nil, cp.cursor(at)); err != nil {
			return err
		}
	}
	return load.Flush()
}

// End forgets how far a copy was.
func (c *Client) End() error {
	load, err := bulk.Of(c.Store).Loader(loadName)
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

// place reads a cursor. That of another copy stands for the beginning.
func (cp *Copy) place(cursor []byte) (at Place) {
	if len(cursor) == 24+len(at.Hash) && binary.BigEndian.Uint64(cursor) == cp.Number {
		at = Place{binary.BigEndian.Uint64(cursor[8:]), binary.BigEndian.Uint64(cursor[16:]), postings.Hash(cursor[24:])}
	}
	return at
}

// incoming is one pass.
type incoming struct {
	c    *Client
	cp   *Copy
	load bulk.Loader
	at   Place
	p    *Progress
	tops map[peer.ID]cid.Cid // of the parts; nil before the first frame
	sure bool                // all postings of the parts are on disk
	ids  map[uint64]uint64   // IDs of records here, by those there
	ps   []postings.Posting
}

func (in *incoming) take(f frame) (last bool, err error) {
	if f.Has != nil {
		in.sure = in.tops != nil
		if err := in.has(*f.Has); err != nil || !in.sure {
			return false, err
		}
		return false, in.load.Flush()
	}
	if in.tops == nil || (f.End || len(f.Ledger) > 0) && !in.sure {
		return true, errFrame
	}
	if f.End || in.sure {
		return f.End, bulk.Of(in.c.Store).AddLedger(f.Ledger)
	}
	if f.Until != 0 {
		in.at.Until = f.Until
	}
	if len(f.Next) > 0 {
		return false, in.postings(f)
	}
	return false, in.records(f)
}

// has drops the parts that the other indexer has not got as it had them at first.
func (in *incoming) has(a Answer) error {
	cp, before := in.cp, len(in.cp.Parts)
	now := byPublisher(a.Parts)
	if cp.Begun {
		cp.Parts = slices.DeleteFunc(cp.Parts, func(p Part) bool {
			has, ok := now[p.Publisher]
			// The other indexer is behind if it was restored from a snapshot: removed content is there again.
			return !ok || has.Life != p.Life || has.Behind && !p.Behind || has.From.Defined() && !has.From.Equals(p.From)
		})
	} else {
		cp.Parts = a.Parts
	}
	if len(cp.Parts) == 0 {
		return ErrNothing
	}
	in.tops = make(map[peer.ID]cid.Cid, len(cp.Parts))
	for _, p := range cp.Parts {
		in.tops[p.Publisher] = p.Top
	}
	if cp.Begun && len(cp.Parts) == before {
		return nil
	}
	cp.Begun = true
	return in.c.Save(cp)
}

func (in *incoming) records(f frame) error {
	for _, p := range f.Providers {
		removed, err := in.load.Removed(p.ID)
		if err == nil && !removed && in.tops[p.Publisher].Defined() && in.c.MayPublish(p.Publisher, p.ID) {
			err = in.c.Store.RegisterProvider(p)
		}
		if err != nil {
			return err
		}
	}
	f.Records = slices.DeleteFunc(f.Records, func(r bulk.StoredRecord) bool {
		return !in.tops[r.Publisher].Defined() || !in.c.MayPublish(r.Publisher, r.Provider)
	})
	taken := make([]bulk.LoadRecord, len(f.Records))
	for n, r := range f.Records {
		taken[n] = r.LoadRecord
		taken[n].Top = in.tops[r.Publisher]
	}
	ids, err := in.load.Add(taken)
	for n, id := range ids {
		for _, there := range f.Records[n].IDs {
			in.ids[there] = id
		}
	}
	return err
}

const postingBytes = len(postings.Hash{}) + 8

func (in *incoming) postings(f frame) error {
	if len(f.Next) != len(in.at.Hash) || len(f.Postings)%postingBytes != 0 {
		return errFrame
	}
	in.ps = in.ps[:0]
	for b := f.Postings; len(b) > 0; b = b[postingBytes:] {
		if id := in.ids[binary.BigEndian.Uint64(b[len(f.Next):])]; id != 0 {
			in.ps = append(in.ps, postings.Posting{Hash: postings.Hash(b[:len(f.Next)]), ID: id})
		}
	}
	next := postings.Hash(f.Next)
	if in.at.Hash = next; next == (postings.Hash{}) { // a copy that breaks off now goes on behind the last one
		in.at.Hash = postings.Hash(bytes.Repeat([]byte{0xff}, len(next)))
	}
	in.p.add(len(in.ps), next)
	return in.load.Put(in.ps, in.cp.cursor(in.at))
}
