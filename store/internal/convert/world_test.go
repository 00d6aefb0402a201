package convert_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/convert"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// ad is an advertisement of a test chain.
type ad struct {
	rows.AdRef
	Publisher, Provider peer.ID
	ContextID, Metadata []byte
	height              uint64
	kind                facts.Kind
	mhs                 []multihash.Multihash
	addrs               []string
	extended            bool

	verdict   rows.Verdict // in the old store; 0 if that has not read it
	isPartial bool         // the old store has some of its multihashes, but has not committed it
	isDeleted bool         // an operator has deleted its content
	fetches   int          // how often the converted store has asked for its entries
}

// chain is a publisher's current chain.
type chain struct {
	w                   *world
	publisher, provider peer.ID
	ads                 []*ad
	lostEntries         bool

	// These fields are the old store's progress.
	above, queued []*ad // beyond the checkpoint, and awaiting reprocessing
	gaps          []rows.Position
	runs          rows.Runs
	listed        [][]byte // the keys of the rows that list above and queued
}

// world has some publishers, and a store that starts in the old format.
type world struct {
	t       testing.TB
	fs      *vfs.MemFS
	s       *state.State
	old     *convert.Import
	reader  *reconcile.Reader // nil until the store is converted
	roles   *roles.Store
	chains  []*chain
	ads     []*ad // including those of abandoned branches
	relayed []multihash.Multihash
	counter uint64
}

func newWorld(t testing.TB) *world {
	w := &world{t: t, fs: vfs.NewCrashableMem()}
	w.openOld(storetest.Config(w.fs))
	return w
}

func (w *world) openOld(cfg engine.Config) {
	w.old = openOld(w.t, cfg)
	w.s = w.old.State()
}

func (w *world) must(errs ...error) {
	w.t.Helper()
	storetest.Must(w.t, errs...)
}

func (w *world) newMultihashes(n uint64) []multihash.Multihash {
	w.counter += n
	return storetest.MHs(w.counter-n, n)
}

func (w *world) newChain(publisher, provider peer.ID) *chain {
	c := &chain{w: w, publisher: publisher, provider: provider}
	w.chains = append(w.chains, c)
	return c
}

// publish appends an advertisement. Its position is the one that the old store will give it.
func (c *chain) publish(kind facts.Kind, context string) *ad {
	w := c.w
	n := uint64(len(w.ads) + 1)
	a := &ad{kind: kind, height: 1, addrs: []string{fmt.Sprint("/dns/", n)}}
	a.Publisher, a.Provider, a.ContextID, a.Metadata = c.publisher, c.provider, []byte(context), fmt.Append(nil, "m", n)
	a.AdRef = rows.AdRef{Ad: storetest.CID(n), Pos: rows.Position(n)}
	if len(c.ads) > 0 {
		a.Prev, a.height = c.head().Ad, c.head().height+1
		a.Pos += c.head().Pos / importedAt * importedAt
	}
	if kind == facts.Addition {
		a.mhs = w.newMultihashes(2)
	}
	c.ads, w.ads = append(c.ads, a), append(w.ads, a)
	return a
}

func (c *chain) head() *ad { return c.ads[len(c.ads)-1] }

// ingest publishes an advertisement, and applies it to the old store.
func (c *chain) ingest(kind facts.Kind, context string) *ad {
	a := c.publish(kind, context)
	c.scan(a)
	c.apply(a)
	return a
}

const importedAt = rows.Position(1) << 32

// importAll loads the effect of the whole chain into the old store, with the steps of signpost import.
func (c *chain) importAll(listsAds bool) {
	old, head := c.w.old, c.head()
	head.Pos = importedAt
	loader, err := old.Loader()
	c.w.must(err)
	provider := records.Provider{ID: c.provider, Publisher: c.publisher, Addrs: head.addrs, LastAd: head.Ad}
	c.w.must(old.RegisterProvider(provider))
	c.w.must(old.SetMark(c.publisher, head.Ad))
	for _, a := range c.ads {
		a.verdict = rows.Applied
		if listsAds {
			c.w.must(old.AddAds([]cid.Cid{a.Ad}))
		}
		metadata, isLive := c.metadataOf(a)
		if !isLive {
			continue
		}
		body := facts.Body{Provider: c.provider, ContextID: a.ContextID, Metadata: []byte(metadata)}
		ids, err := loader.Add([]convert.Record{{Publisher: c.publisher, Body: body}})
		c.w.must(err)
		for _, mh := range a.mhs {
			c.w.must(loader.Put([]postings.Posting{{Hash: loader.Hash(mh), ID: ids[0]}}, nil))
		}
	}
	c.w.must(loader.End())
}

// metadataOf returns the metadata that the chain gives an addition, and whether no removal follows it.
func (c *chain) metadataOf(a *ad) (metadata string, isLive bool) {
	for _, later := range c.ads[slices.Index(c.ads, a):] {
		if later.kind == facts.Neutral || string(later.ContextID) != string(a.ContextID) {
			continue
		}
		if later.kind == facts.Removal {
			return "", false
		}
		metadata = string(later.Metadata)
	}
	return metadata, a.kind == facts.Addition
}

func (w *world) removeProvider(provider peer.ID) {
	w.change(func(t oldTx) { must(records.RemoveEmptyProvider(t.Tx, provider, false)) })
	for _, a := range w.ads {
		a.isDeleted = a.isDeleted || a.Provider == provider && a.verdict == rows.Applied
	}
}

func (w *world) relay() {
	mhs := w.newMultihashes(2)
	_, err := records.On(w.s).Relay("relayed", fmt.Append(nil, w.counter%3), []byte("relayed"), mhs)
	w.must(err)
	w.relayed = append(w.relayed, mhs...)
}

func (w *world) freeze() { w.setFrozen(true) }

func (w *world) thaw() { w.setFrozen(false) }

// answers returns what the store says about all multihashes and providers, except for the multihashes of unfinished advertisements.
func (w *world) answers() (answers []string) {
	mhs := slices.Clone(w.relayed)
	for _, a := range w.ads {
		if !a.isPartial {
			mhs = append(mhs, a.mhs...)
		}
	}
	return answersOf(w.t, w.s, mhs)
}

func answersOf(t testing.TB, s *state.State, mhs []multihash.Multihash) (answers []string) {
	for _, mh := range mhs {
		values, err := records.On(s).Find(mh)
		storetest.Must(t, err)
		for _, v := range values {
			answers = append(answers, fmt.Sprintf("%s: %q %q %q %q %v", mh, v.Provider, v.ContextID, v.Metadata, v.Publisher, v.Relayed))
		}
	}
	providers, err := records.On(s).Providers()
	storetest.Must(t, err)
	for _, p := range providers {
		answers = append(answers, fmt.Sprintf("provider %q: %q %s %d %q %q %s", p.ID, p.Addrs, p.LastAd, p.LastAdTime.UnixMilli(),
			p.Publisher, p.PublisherAddrs, p.FrozenAt))
		if p.Extended != nil {
			p.Contextual = append(p.Contextual, records.ContextualSet{ExtendedSet: *p.Extended})
		}
		for _, set := range p.Contextual {
			answers = append(answers, fmt.Sprintf("extended %q %q: %v %q", p.ID, set.ContextID, set.Override, set.Providers))
		}
	}
	return answers
}

func requireSame(t testing.TB, got, want []string) {
	t.Helper()
	for _, answer := range want {
		if !slices.Contains(got, answer) {
			t.Fatalf("the converted store lacks the answer %s", answer)
		}
	}
	for _, answer := range got {
		if !slices.Contains(want, answer) {
			t.Fatalf("the converted store has the additional answer %s", answer)
		}
	}
}

func smallSteps(fs vfs.FS) engine.Config {
	cfg := storetest.Config(fs)
	cfg.StepAds = 5
	return cfg
}

// convert reopens the store in the new format, and checks that it gives the same answers and outcomes.
func (w *world) convert() {
	w.t.Helper()
	want := w.answers()
	states := make(map[*ad]rows.Ledger)
	w.change(func(t oldTx) {
		for _, a := range w.ads {
			row := t.ledgerRow(a)
			if row.Verdict == rows.Pending && a.Pos <= t.Progress(a.Publisher).Mark.Pos {
				row.Verdict = rows.MarkedDone
			}
			states[a] = row
		}
	})
	isRequested := storetest.CountRows(w.t, w.s, rows.PrefixRequests) > 0
	w.must(w.s.Close())
	w.open(w.fs)
	requireSame(w.t, w.answers(), want)
	for a, old := range states {
		got := must(w.reader.Status(a.Ad))
		if old.Verdict == rows.SkippedFrozen {
			old.Verdict = rows.Pending
		}
		isSame := reconcile.VerdictOf(got.Outcome) == old.Verdict && got.Reason == old.Reason
		if old.Verdict != 0 && !isSame && (!isRequested || old.Verdict == rows.Applied) {
			w.t.Fatalf("the advertisement at %d has the status %+v, want %+v", a.Pos, got, old)
		}
	}
}

// open opens a store in the new format, and checks that it is completely converted.
func (w *world) open(fs vfs.FS) {
	w.t.Helper()
	s := storetest.OpenWith(w.t, smallSteps(fs))
	w.s, w.reader, w.roles = s.State, s.Reader, s.Roles
	requireConverted(w.t, w.s)
}

func requireConverted(t testing.TB, s *state.State) {
	t.Helper()
	storetest.Must(t, storetest.Sound(s))
	for _, prefix := range []byte("ahlorstwzEHL") {
		if n := storetest.CountRows(t, s, prefix); n > 0 {
			t.Fatalf("%d old rows with the prefix %q remain", n, prefix)
		}
	}
	if n := storetest.CountRows(t, s, rows.PrefixConversion); n != 1 {
		t.Fatalf("the conversion has left %d rows, want 1", n)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// sync makes the converted store read the chain, and fetch all that it asks for. It returns the number of advertisements read.
func (c *chain) sync() (read int) {
	r := c.w.reader
	for range 10 {
		read += c.walk(len(c.ads)-1, true)
		for _, stopped := range must(r.Unread(c.publisher, 100)) {
			read += c.walk(slices.IndexFunc(c.ads, func(a *ad) bool { return a.Ad == stopped.CID }), false)
		}
		for must(r.Reconcile(c.publisher)) {
		}
		for _, waiting := range must(r.Backlog(c.publisher, facts.Position{}, 1000)) {
			c.fetch(waiting.CID)
		}
		reading := r.Logs.Head(c.publisher).Reading
		if !reading.NeedsHead && reading.Checkpoint == c.head().Ad || c.w.s.Frozen.Load() {
			return read
		}
	}
	c.w.t.Fatalf("the chain of %s is not complete: %+v", c.publisher, r.Logs.Head(c.publisher))
	return read
}

// walk reads the chain downwards from an index.
func (c *chain) walk(from int, isHead bool) (read int) {
	r := c.w.reader
	for i := from; i >= 0; i-- {
		a := c.ads[i]
		if (isHead || i < from) && must(r.EndsWalk(c.publisher, a.Ad)) {
			break
		}
		fetched := reconcile.Advertisement{CID: a.Ad, Previous: a.Prev, Kind: a.kind, Addrs: a.addrs}
		fetched.Body = facts.Body{Provider: a.Provider, ContextID: a.ContextID, Metadata: a.Metadata}
		if a.kind == facts.Addition {
			fetched.Entries = a.Ad
		}
		if a.extended {
			fetched.Extension = &facts.Extension{Providers: []facts.ExtendedProvider{{ID: "helper"}}}
		}
		_, err := r.Record(reconcile.Walk{Publisher: c.publisher, Ads: []reconcile.Advertisement{fetched}, FromHead: isHead && i == from})
		c.w.must(err)
		read++
	}
	if isHead && read == 0 {
		c.w.must(r.SawHead(c.publisher, c.ads[from].Ad))
	}
	return read
}

func (c *chain) fetch(id cid.Cid) {
	a := c.ads[slices.IndexFunc(c.ads, func(a *ad) bool { return a.Ad == id })]
	upload, err := c.w.reader.Begin(c.publisher, id)
	if errors.Is(err, engine.ErrFrozen) {
		return
	}
	c.w.must(err)
	defer upload.Close()
	a.fetches++
	if c.lostEntries {
		must(c.w.reader.Reject(c.publisher, id, "no entries"))
		return
	}
	c.w.must(upload.Put(a.mhs), upload.Commit())
	a.isPartial, a.isDeleted, a.verdict = false, false, rows.Applied
}

// check compares the lookups with the chain.
func (c *chain) check() {
	c.w.t.Helper()
	for _, a := range c.ads {
		metadata, isLive := c.metadataOf(a)
		isLive = isLive && !a.isDeleted && a.verdict != rows.Rejected
		for _, mh := range a.mhs {
			found := storetest.Found(c.w.t, c.w.s, mh)
			if isLive && found[string(a.ContextID)] != metadata || !isLive && len(found) > 0 {
				c.w.t.Fatalf("the addition of %s at %d (%s) has the results %v, want metadata %q: %v",
					a.ContextID, a.Pos, a.verdict, found, metadata, isLive)
			}
		}
	}
	c.w.must(storetest.Sound(c.w.s))
}

func (w *world) requireFound(a *ad, want bool) {
	w.t.Helper()
	for _, mh := range a.mhs {
		if found := storetest.Found(w.t, w.s, mh); len(found) > 0 != want {
			w.t.Fatalf("the addition of %s at %d has the results %v, want any: %v", a.ContextID, a.Pos, found, want)
		}
	}
}
