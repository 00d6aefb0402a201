package ingest

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/memo"
	"github.com/signpost-index/signpost/internal/content/changetrack"
)

const (
	historyLength  = 10 // number of runs kept in each history
	indexPeriod    = 6 * time.Hour
	indexPeriods   = 28     // one week
	maxRefusal     = 1000   // maximum length of RefusedAd.Reason, in bytes
	statusEntries  = 10_000 // number of publishers in the LRU cache of statuses
	durationDigits = time.Millisecond
)

// SyncStatus is the response body of GET /sync/status/{publisher}. Histories are sorted newest first.
type SyncStatus struct {
	Provider          string          `json:",omitempty"`
	Scan              *ScanRun        `json:",omitempty"`
	ScanHistory       []ScanRun       `json:",omitempty"`
	Processing        *ProcessingRun  `json:",omitempty"`
	ProcessingHistory []ProcessingRun `json:",omitempty"`
	Download          *DownloadRun    `json:",omitempty"`
	DownloadHistory   []DownloadRun   `json:",omitempty"`
	// NextTry is the time of the next attempt, if the head could not be fetched.
	NextTry time.Time `json:",omitzero"`
	// Refused lists the most recently rejected advertisements.
	Refused []RefusedAd `json:",omitempty"`
	// IndexTimes holds the latency from the announce of an ad until the ad was indexed. It has one element per six-hour
	// period, for the last 28 periods that have a measurement.
	IndexTimes []IndexTime `json:",omitempty"`
}

// IndexTime summarizes, for one six-hour period, how long ads took from being announced to being indexed. If one
// announce covers several ads, only the newest ad is measured.
type IndexTime struct {
	Start   time.Time // start of the period
	Ads     int
	Last    float64 // latency of the most recent advertisement, in seconds
	Longest float64 // maximum latency, in seconds
}

// addIndexTime returns a copy of the given summaries that includes one more latency measurement.
func addIndexTime(times []IndexTime, at time.Time, took time.Duration) []IndexTime {
	start := at.UTC().Truncate(indexPeriod)
	if len(times) == 0 || !times[0].Start.Equal(start) {
		times = append([]IndexTime{{Start: start}}, times[:min(len(times), indexPeriods-1)]...)
	} else {
		times = slices.Clone(times) // snapshots share the old slice
	}
	t := &times[0]
	t.Ads++
	t.Last = took.Seconds()
	t.Longest = max(t.Longest, t.Last)
	return times
}

// RefusedAd is an advertisement that was rejected.
type RefusedAd struct {
	Ad     string
	Reason string
	Time   time.Time
}

// Run holds the fields common to ScanRun, ProcessingRun and DownloadRun.
type Run struct {
	StartTime time.Time  `json:",omitzero"`
	EndTime   *time.Time `json:",omitempty"`
	Ongoing   bool       `json:",omitempty"`
	Elapsed   string     `json:",omitempty"`
	Error     string     `json:",omitempty"`

	start time.Time // exact start; StartTime is truncated to the second
}

func startRun() Run {
	now := time.Now()
	return Run{StartTime: now.UTC().Truncate(time.Second), Ongoing: true, start: now}
}

func (r *Run) finish(now time.Time, err error) {
	r.Ongoing = false
	r.EndTime = new(now.UTC().Truncate(time.Second))
	r.Elapsed = now.Sub(r.start).Round(durationDigits).String()
	if err != nil {
		r.Error = err.Error()
	}
}

// ScanRun describes the walks along the chain during one session.
type ScanRun struct {
	Run
	AdsScanned int    `json:",omitempty"`
	HeadAd     string `json:",omitempty"`
	CurrentAd  string `json:",omitempty"`
}

// ProcessingRun describes the ads applied during one session.
type ProcessingRun struct {
	Run
	AdsProcessed int    `json:",omitempty"`
	AdsTotal     int    `json:",omitempty"`
	AdsLeft      int    `json:",omitempty"`
	CurrentAd    string `json:",omitempty"`
	ErrorCount   int    `json:",omitempty"`
}

// DownloadRun counts the entries fetched during one session.
type DownloadRun struct {
	Run
	BytesDownloaded     int64 `json:",omitempty"`
	EntryChunkCount     int   `json:",omitempty"`
	ChunkMultihashCount int   `json:",omitempty"`
	HamtMultihashCount  int   `json:",omitempty"`
	MultihashCount      int   `json:",omitempty"`
}

// Status returns the publisher's sync status since this indexer started, and whether there is one.
func (i *Ingester) Status(publisher peer.ID) (SyncStatus, bool) {
	e, ok := i.status.Get(publisher)
	if !ok {
		return SyncStatus{}, false
	}
	return e.snapshot(time.Now()), true
}

// IndexSeconds returns IndexTimes[0].Last of the publisher's Status, or 0 if there is none.
func (i *Ingester) IndexSeconds(publisher peer.ID) (seconds float64) {
	if e, ok := i.status.Get(publisher); ok {
		e.with(func(s *SyncStatus) {
			if len(s.IndexTimes) > 0 {
				seconds = s.IndexTimes[0].Last
			}
		})
	}
	return seconds
}

// Awaited reports whether a known publisher has announced a new ad, but the indexer has been unable to fetch the
// publisher's head since then. Once the head is fetched, the result is false even if the announced ad is not in the
// chain, because any peer can forge an announce.
func (i *Ingester) Awaited(publisher peer.ID) bool {
	e, ok := i.status.Get(publisher)
	return ok && e.awaited.Load()
}

// DownSince returns when a sync first ended because the publisher served no blocks. The result is zero if the publisher has served a
// block since. Until then, each sync attempts only a few of the pending ads.
func (i *Ingester) DownSince(publisher peer.ID) time.Time {
	if e, ok := i.status.Get(publisher); ok {
		if since := e.downSince.Load(); since != nil {
			return *since
		}
	}
	return time.Time{}
}

// Statuses returns the status of every publisher synced since this node started.
func (i *Ingester) Statuses() map[peer.ID]SyncStatus {
	out := make(map[peer.ID]SyncStatus)
	for _, id := range i.status.Keys() {
		if st, ok := i.Status(id); ok {
			out[id] = st
		}
	}
	return out
}

func newStatusBook(changes *changetrack.Log) *memo.Memo[peer.ID, *statusEntry] {
	return memo.New(statusEntries, func(publisher peer.ID) *statusEntry {
		noteChange := func() { changes.Note(publisher) }
		return &statusEntry{s: SyncStatus{Provider: publisher.String()}, noteChange: noteChange}
	})
}

// statusEntry holds the sync status of one publisher. One sync writes it, and any number of requests read it.
type statusEntry struct {
	awaited atomic.Bool // see Ingester.Awaited
	// unreachable is set when a head request or a session fails, and cleared when the publisher serves its head.
	unreachable atomic.Bool
	downSince   atomic.Pointer[time.Time] // see Ingester.DownSince
	addrs       addrState
	stuck       atomic.Bool               // see Activity
	synced      atomic.Pointer[time.Time] // likewise
	// mirrorMisses is guarded by the lock of Ingester.mirrorGate.
	mirrorMisses wasteBudget
	// noteChange must be called after a change to awaited, ScanHistory or IndexTimes, which are in the indexer's report of its roles.
	noteChange func()

	mu sync.Mutex
	s  SyncStatus
	// scanning and processing are the ads that are being scanned and applied. They change with every ad, so they are
	// converted to strings only on demand; see nameCurrent.
	scanning, processing cid.Cid
}

func (e *statusEntry) refuse(ad cid.Cid, reason string) {
	refused := RefusedAd{ad.String(), strings.ToValidUTF8(reason[:min(len(reason), maxRefusal)], ""),
		time.Now().UTC().Truncate(time.Second)}
	e.with(func(s *SyncStatus) { s.Refused = pushRun(s.Refused, refused) })
}

func (e *statusEntry) begin(ads int) {
	defer e.noteChange() // the entry may be new
	run := startRun()
	e.with(func(s *SyncStatus) {
		e.scanning, e.processing = cid.Undef, cid.Undef
		s.Scan = &ScanRun{Run: run}
		s.Processing = &ProcessingRun{Run: run, AdsTotal: ads, AdsLeft: ads}
		s.Download = &DownloadRun{Run: run}
	})
}

func (e *statusEntry) end(err error) {
	defer e.noteChange()
	e.with(func(s *SyncStatus) {
		if err != nil {
			s.Processing.ErrorCount++
		}
		e.nameCurrent()
		now := time.Now()
		for _, run := range []*Run{&s.Scan.Run, &s.Processing.Run, &s.Download.Run} {
			run.finish(now, err)
		}
		s.ScanHistory = pushRun(s.ScanHistory, *s.Scan)
		s.ProcessingHistory = pushRun(s.ProcessingHistory, *s.Processing)
		s.DownloadHistory = pushRun(s.DownloadHistory, *s.Download)
		s.Scan, s.Processing, s.Download = nil, nil, nil
	})
}

func pushRun[T any](history []T, run T) []T {
	history = append([]T{run}, history...)
	return history[:min(len(history), historyLength)]
}

func (e *statusEntry) setHead(c cid.Cid) {
	e.with(func(s *SyncStatus) { s.Scan.HeadAd, s.NextTry = c.String(), time.Time{} })
}

// failedUntil records why the head or an announced ad could not be fetched, and the time of the retry.
func (e *statusEntry) failedUntil(next time.Time, err error) {
	e.with(func(s *SyncStatus) {
		s.NextTry = next.UTC()
		if s.Scan != nil {
			s.Scan.Error = err.Error()
		}
	})
}

func (e *statusEntry) scanned(c cid.Cid) {
	e.with(func(s *SyncStatus) {
		s.Scan.AdsScanned++
		e.scanning = c
	})
}

func (e *statusEntry) current(c cid.Cid) {
	e.with(func(*SyncStatus) { e.processing = c })
}

// nameCurrent sets the CurrentAd fields of the running session. The caller must hold mu.
func (e *statusEntry) nameCurrent() {
	if e.scanning.Defined() {
		e.s.Scan.CurrentAd = e.scanning.String()
	}
	if e.processing.Defined() {
		e.s.Processing.CurrentAd = e.processing.String()
	}
}

func (e *statusEntry) applied() {
	e.with(func(s *SyncStatus) {
		s.Processing.AdsProcessed++
		s.Processing.AdsLeft = max(s.Processing.AdsTotal-s.Processing.AdsProcessed, 0)
	})
}

func (e *statusEntry) indexed(took time.Duration) {
	e.with(func(s *SyncStatus) { s.IndexTimes = addIndexTime(s.IndexTimes, time.Now(), took) })
	e.noteChange()
}

func (e *statusEntry) setAwaited(awaited bool) {
	if e.awaited.Swap(awaited) != awaited {
		e.noteChange()
	}
}

func (e *statusEntry) failed() {
	e.with(func(s *SyncStatus) { s.Processing.ErrorCount++ })
}

// recordDownload adds one fetched chunk to the download statistics. chunkBytes is 0 if the multihashes come from a
// HAMT.
func (e *statusEntry) recordDownload(chunkBytes, mhs int) {
	e.with(func(s *SyncStatus) {
		s.Download.MultihashCount += mhs
		if chunkBytes == 0 {
			s.Download.HamtMultihashCount += mhs
			return
		}
		s.Download.BytesDownloaded += int64(chunkBytes)
		s.Download.EntryChunkCount++
		s.Download.ChunkMultihashCount += mhs
	})
}

func (e *statusEntry) with(f func(*SyncStatus)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	f(&e.s)
}

func (e *statusEntry) snapshot(now time.Time) SyncStatus {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := e.s // a shallow copy suffices, because the slices are copy-on-write
	if s.Scan != nil {
		e.nameCurrent()
		scan, proc, down := *s.Scan, *s.Processing, *s.Download
		elapsed := now.Sub(scan.start).Round(durationDigits).String()
		scan.Elapsed, proc.Elapsed, down.Elapsed = elapsed, elapsed, elapsed
		s.Scan, s.Processing, s.Download = &scan, &proc, &down
	}
	return s
}
