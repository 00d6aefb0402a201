package transfer_test

// These tests cover what small histories do not reach. TestPoolHistories in package reconcile copies under random faults.

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
	"github.com/signpost-index/signpost/store/internal/transfer"
)

type member struct {
	*transfer.Store
	t      testing.TB
	s      *state.State
	reader *reconcile.Reader
	fs     *vfs.MemFS
}

func openWith(t testing.TB, cfg engine.Config) *member {
	s, reader := storetest.OpenReader(t, cfg)
	return &member{Store: transfer.New(reader.Logs), t: t, s: s, reader: reader}
}

func open(t testing.TB, fs *vfs.MemFS) *member {
	m := openWith(t, storetest.Config(fs))
	m.fs = fs
	return m
}

// content is the additions of some publishers, which all have the same size. Multihash n belongs to addition n/size.
type content struct{ publishers, ads, size uint64 }

func (c content) multihashes() uint64 { return c.publishers * c.ads * c.size }

// store reads the chains, and returns the segments.
func (m *member) store(c content) (segments []transfer.Segment) {
	for p := range c.publishers {
		publisher := peer.ID(fmt.Sprint("publisher", p))
		for n := p * c.ads; n < (p+1)*c.ads; n++ {
			ad := reconcile.Advertisement{CID: storetest.CID(n), Kind: facts.Addition}
			ad.Body = facts.Body{Provider: publisher, ContextID: fmt.Append(nil, n), Metadata: []byte("metadata")}
			ad.Entries = storetest.CID(1 << 40)
			if n > p*c.ads {
				ad.Previous = storetest.CID(n - 1)
			}
			_, err := m.reader.Record(reconcile.Walk{Publisher: publisher, Ads: []reconcile.Advertisement{ad}, FromHead: true})
			storetest.Must(m.t, err)
			upload, err := m.reader.Begin(publisher, ad.CID)
			storetest.Must(m.t, err)
			storetest.Must(m.t, upload.Put(storetest.MHs(n*c.size, c.size)), upload.Commit())
		}
		for _, s := range m.reader.Logs.Segments(publisher) {
			segments = append(segments, transfer.Segment{Publisher: publisher, ID: s.ID})
		}
	}
	storetest.Must(m.t, m.s.Sync())
	return segments
}

// countFound returns how many of the multihashes lookups find. It fails the test if one has a wrong result.
func (m *member) countFound(c content) (found uint64) {
	m.t.Helper()
	for n := range c.multihashes() {
		got := storetest.Found(m.t, m.s, storetest.MH(n))
		if len(got) > 1 || len(got) == 1 && got[fmt.Sprint(n/c.size)] != "metadata" {
			m.t.Fatalf("multihash %d is found in %v, want context %d", n, got, n/c.size)
		}
		found += uint64(len(got))
	}
	storetest.Must(m.t, storetest.Sound(m.s))
	return found
}

// watchedSource calls beforePage for each page of postings, with the number of those that have preceded it.
type watchedSource struct {
	transfer.Source
	beforePage  func(sent uint64) error
	scans, sent uint64
}

func (s *watchedSource) Postings(
	ctx context.Context, ranges []transfer.Range, from postings.Hash, fn func([]postings.Posting, postings.Hash) error,
) error {
	s.scans++
	return s.Source.Postings(ctx, ranges, from, func(page []postings.Posting, next postings.Hash) error {
		if s.beforePage != nil {
			if err := s.beforePage(s.sent); err != nil {
				return err
			}
		}
		s.sent += uint64(len(page))
		return fn(page, next)
	})
}

var sample = content{publishers: 3, ads: 20, size: 100}

func TestOneScanServesAllPublishers(t *testing.T) {
	source, target := open(t, vfs.NewCrashableMem()), open(t, vfs.NewCrashableMem())
	segments := source.store(sample)
	watched := &watchedSource{Source: source}
	for range 2 { // the second copy has nothing to do
		storetest.Must(t, target.Copy(t.Context(), watched, segments))
	}
	if watched.scans != 1 || watched.sent != sample.multihashes() {
		t.Errorf("%d scans have sent %d postings, want 1 with %d", watched.scans, watched.sent, sample.multihashes())
	}
	restarted := open(t, target.fs.CrashClone(vfs.CrashCloneCfg{}))
	if got := restarted.countFound(sample); got != sample.multihashes() {
		t.Errorf("after a power loss, the target finds %d multihashes, want %d", got, sample.multihashes())
	}
}

func TestCopyResumesFromAnotherSourceAfterAPowerLoss(t *testing.T) {
	first, second, target := open(t, vfs.NewCrashableMem()), open(t, vfs.NewCrashableMem()), open(t, vfs.NewCrashableMem())
	segments := first.store(sample)
	storetest.Must(t, second.Copy(t.Context(), first, segments))

	errCut := errors.New("the power is cut")
	interrupted := &watchedSource{Source: first, beforePage: func(sent uint64) error {
		storetest.Must(t, target.s.Index.Flush(t.Context()), target.s.Sync()) // a larger copy would have filled the memtable
		if sent > sample.multihashes()/2 {
			return errCut
		}
		return nil
	}}
	if err := target.Copy(t.Context(), interrupted, segments); !errors.Is(err, errCut) {
		t.Fatalf("got %v, want %v", err, errCut)
	}
	target = open(t, target.fs.CrashClone(vfs.CrashCloneCfg{}))
	if got := target.countFound(sample); got != 0 {
		t.Errorf("the target finds %d multihashes of the unfinished copy, want none", got)
	}

	resumed := &watchedSource{Source: second}
	storetest.Must(t, target.Copy(t.Context(), resumed, segments))
	if got := target.countFound(sample); got != sample.multihashes() || resumed.sent > sample.multihashes()*2/3 {
		t.Errorf("the target finds %d of %d multihashes, and has received %d after the restart; want all, and about half",
			got, sample.multihashes(), resumed.sent)
	}
}

func TestAbandonedSegmentDoesNotWasteTheScan(t *testing.T) {
	source, target := open(t, vfs.NewCrashableMem()), open(t, vfs.NewCrashableMem())
	segments := source.store(sample)
	watched := &watchedSource{Source: source, beforePage: func(sent uint64) error {
		if sent > sample.multihashes()/2 {
			storetest.Must(t, target.Abandon(segments[0]))
		}
		return target.s.Index.Flush(t.Context())
	}}
	if err := target.Copy(t.Context(), watched, segments); !errors.Is(err, engine.ErrConflict) {
		t.Errorf("got %v, want %v for the abandoned segment", err, engine.ErrConflict)
	}
	target.finishUpkeep(segments[0])
	if got, want := target.countFound(sample), (sample.publishers-1)*sample.ads*sample.size; got != want {
		t.Errorf("the target finds %d multihashes, want the %d of the other segments", got, want)
	}
}

// TestSourceDropsDuringTheScan lets the source get the segment back before the scan continues, so that its report is as before.
func TestSourceDropsDuringTheScan(t *testing.T) {
	origin, source, target := open(t, vfs.NewCrashableMem()), open(t, vfs.NewCrashableMem()), open(t, vfs.NewCrashableMem())
	c := content{publishers: 1, ads: 20, size: 100}
	segments := origin.store(c)
	storetest.Must(t, source.Copy(t.Context(), origin, segments))

	hasDropped := false
	watched := &watchedSource{Source: source, beforePage: func(sent uint64) error {
		if sent > 0 && !hasDropped {
			hasDropped = true
			source.drop(segments[0])
			storetest.Must(t, source.Copy(t.Context(), origin, segments))
		}
		return nil
	}}
	if err := target.Copy(t.Context(), watched, segments); !errors.Is(err, transfer.ErrGone) {
		t.Fatalf("got %v, want ErrGone", err)
	}
	storetest.Must(t, target.Copy(t.Context(), source, segments))
	if got := target.countFound(c); got != c.multihashes() {
		t.Errorf("the target finds %d multihashes, want %d", got, c.multihashes())
	}
}

// drop deletes a segment, and waits until that is done.
func (m *member) drop(s transfer.Segment) {
	logs, ids := m.reader.Logs, []segment.ID{s.ID}
	storetest.Must(m.t, logs.Withdraw(s.Publisher, ids), logs.Drop(s.Publisher, ids))
	m.finishUpkeep(s)
}

func (m *member) finishUpkeep(s transfer.Segment) {
	for isBusy := true; isBusy; {
		_, err := m.reader.Logs.Update("catch up", s.Publisher, func(t *factlog.Tx) error {
			isBusy = t.NeedsUpkeep()
			t.CatchUp()
			return nil
		})
		storetest.Must(m.t, err)
	}
	storetest.Must(m.t, m.s.Sync())
}

func TestDropRequiresAWithdrawal(t *testing.T) {
	m := open(t, vfs.NewCrashableMem())
	s := m.store(sample)[0]
	logs := m.reader.Logs
	for _, err := range []error{logs.Drop(s.Publisher, []segment.ID{s.ID}), logs.DropLog(s.Publisher)} {
		if !errors.Is(err, factlog.ErrPromised) {
			t.Errorf("got %v, want ErrPromised", err)
		}
	}
	if got := m.countFound(sample); got != sample.multihashes() {
		t.Errorf("the store finds %d multihashes, want %d", got, sample.multihashes())
	}
}

func TestDamagedSourceIsNotCopied(t *testing.T) {
	source, target := open(t, vfs.NewCrashableMem()), open(t, vfs.NewCrashableMem())
	segments := source.store(sample)
	storetest.Must(t, source.s.Index.MarkLost())
	if err := target.Copy(t.Context(), source, segments); !errors.Is(err, postings.ErrLost) {
		t.Errorf("got %v, want ErrLost", err)
	}
	if report, err := target.reader.Logs.Report(segments[0].Publisher); err != nil || report.Segments[segments[0].ID].Have != 0 {
		t.Errorf("the target reports %+v, %v; want no items", report, err)
	}
}

// TestSourceWithAnotherSecretIsRefused also checks that the postings of an abandoned copy are freed.
func TestSourceWithAnotherSecretIsRefused(t *testing.T) {
	cfg := storetest.Config(vfs.NewMem())
	cfg.Secret = []byte("another secret of 32 bytes......")
	source, target := openWith(t, cfg), open(t, vfs.NewCrashableMem())
	segments := source.store(sample)
	if err := target.Copy(t.Context(), source, segments); !errors.Is(err, rows.ErrInvalid) {
		t.Errorf("got %v, want ErrInvalid", err)
	}
	for _, s := range segments {
		storetest.Must(t, target.Abandon(s))
		target.finishUpkeep(s)
	}
	storetest.Must(t, records.On(target.s).Compact(t.Context()), storetest.Sound(target.s))
	if postings, found := target.s.Index.Entries(), target.s.CurrentCounts().Records; postings != 0 || found != 0 {
		t.Errorf("the target has %d postings and %d records, want none", postings, found)
	}
}

var benchMultihashes = flag.Uint64("multihashes", 2_000_000, "the size of the content in BenchmarkCopy")

// BenchmarkCopy compares the time of a copy with that of storing the same advertisements, which is less than a reader has to do.
func BenchmarkCopy(b *testing.B) {
	for _, size := range []uint64{20, 10_000} {
		b.Run(fmt.Sprint("size=", size), func(b *testing.B) {
			c := content{publishers: 10, ads: max(*benchMultihashes/size/10, 1), size: size}
			source, target := openWith(b, engine.Config{Dir: b.TempDir()}), openWith(b, engine.Config{Dir: b.TempDir()})
			start := time.Now()
			segments := source.store(c)
			storetest.Must(b, source.s.Index.Flush(b.Context()))
			storing := time.Since(start)

			start = time.Now()
			storetest.Must(b, target.Copy(b.Context(), source, segments))
			b.ReportMetric(float64(time.Since(start))/float64(storing), "times-storing")
			b.ReportMetric(float64(time.Since(start))/float64(c.multihashes()), "ns/multihash")
			b.ReportMetric(0, "ns/op")
		})
	}
}
