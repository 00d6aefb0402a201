package ingest

import (
	"slices"
	"sync"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store"
)

const (
	// backlogPage is the number of backlog ads read from the store at a time.
	backlogPage = 512
	// maxFresh and maxFreshBytes limit the number and total size of decoded ads that wait in memory to be applied. Ads
	// beyond the limit are read from the backlog on disk later.
	maxFresh      = 4096
	maxFreshBytes = 16 << 20
	// maxEarlyRetries limits how often a publisher's announces can make failed work skip its retry backoff. It is the
	// number of times per Config.AdRetryMin, and also the burst size.
	maxEarlyRetries = 16
)

// job is one ad that a walk has loaded, or whose entries are to be stored.
type job struct {
	id          cid.Cid
	at          facts.Position // identifies the job in the feed; zero until the log has the ad
	entriesLink cid.Cid        // from the log, so that the ad need not be fetched again
	trouble     store.Trouble
	isNew       bool // the ad can get an express lane

	ad      *schema.Advertisement // nil if not fetched yet
	raw     []byte                // the ad's block, if it is to be mirrored
	bytes   int                   // size of the ad's block, for maxFreshBytes
	entries []byte                // the first entries block; nil if not fetched yet
}

// backlogReader returns the ads of the backlog that are above the given position, which is zero for the first page.
type backlogReader func(after facts.Position, limit int) ([]job, error)

// feedState is the phase of a session's feed.
type feedState int

const (
	feedScanning feedState = iota // the scanner may find more ads
	feedDraining                  // the scanner is idle; the feed hands out the remaining ads
	feedClosed                    // no more ads are handed out
)

// feed is the work queue of a session's lanes, which are the goroutines that apply ads. It first hands out the fresh
// ads, which a walk has just found, so that new content does not wait behind a backlog. Then it hands out the backlog
// on disk, oldest first, and skips ads whose retry is not due.
//
// Every ad is on disk before it is handed out, so a feed can be discarded at any time. An ad stays in the map feed.busy
// until its lane calls feed.done, so two lanes never apply the same ad concurrently. The backlog is read in passes. If
// ads are added at positions that the current pass has already read, another pass follows.
//
// A feed is safe for concurrent use by the session's scanner and lanes.
type feed struct {
	read       backlogReader
	sliceEnded func() bool // reports whether the session's time slice has ended

	mu         sync.Mutex
	changed    chan struct{} // closed and replaced to wake the goroutines waiting for ads
	drained    chan struct{} // closed when the feed closes
	state      feedState
	busy       map[facts.Position]*busyAd
	writing    bool // a walk is writing ads to disk; suspends backlog reads
	fresh      []job
	freshBytes int
	pass       backlogPass
	missed     bool // the backlog must be read again, because it changed after the current pass started
	hurried    bool // the next pass ignores retry times
	// overflowed is true from when fresh has been too long until the lanes have caught up with the backlog. The older batches of a long
	// walk then go only to disk. Otherwise the lanes would apply a few ads of each batch, instead of the oldest ones.
	overflowed bool
	err        error
}

// busyAd is the state of an ad that is being applied.
type busyAd struct {
	noted bool // read the backlog again after this attempt, in case the ad needs another one
}

// backlogPass is one scan over the ads that wait on disk.
type backlogPass struct {
	page    []job          // ads read from the store but not yet examined, sorted by position
	after   facts.Position // of the last ad read from the store
	ended   bool           // the whole backlog has been read
	hurried bool           // ignore retry times
	next    time.Time      // earliest retry time of the ads left on disk; zero if there are none
}

// noteRetry records that an ad remains on disk, to be retried at the given time.
func (p *backlogPass) noteRetry(due time.Time) {
	if p.next.IsZero() || due.Before(p.next) {
		p.next = due
	}
}

// drop removes a finished ad from p.page, so that it is not handed out again. The page may have been read from the
// store before the ad was finished.
func (p *backlogPass) drop(done job) {
	n, found := slices.BinarySearchFunc(p.page, done.at, func(j job, at facts.Position) int { return j.at.Compare(at) })
	if found {
		p.page = slices.Delete(p.page, n, n+1)
	}
}

func newFeed(read backlogReader, sliceEnded func() bool) *feed {
	return &feed{
		read:       read,
		sliceEnded: sliceEnded,
		changed:    make(chan struct{}),
		drained:    make(chan struct{}),
		busy:       make(map[facts.Position]*busyAd),
	}
}

// noteEmptyBacklog tells a new feed that no ads are waiting on disk, so that no lane has to start only to find that out.
func (f *feed) noteEmptyBacklog() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pass.ended = true
}

// beginWrite tells the feed that a walk is about to write ads to disk. Backlog reads are suspended until the
// walk queues those ads with feed.push, so that they are not handed out twice.
func (f *feed) beginWrite() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.writing = true
}

// push queues the ads that a walk has written to disk since it called feed.beginWrite. The jobs are in the order in
// which they should be applied. If atFront is true, they go to the front of the queue. If the queue is then too long,
// its last ads are read from the backlog later.
func (f *feed) push(jobs []job, atFront bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.writing = false
	switch {
	case atFront:
		f.fresh = slices.Insert(f.fresh, 0, jobs...)
	case f.overflowed:
		f.missed = f.missed || len(jobs) > 0
		jobs = nil
	default:
		f.fresh = append(f.fresh, jobs...)
	}
	for _, j := range jobs {
		f.freshBytes += j.bytes
	}
	for len(f.fresh) > maxFresh || f.freshBytes > maxFreshBytes {
		last := len(f.fresh) - 1
		f.freshBytes -= f.fresh[last].bytes
		f.fresh = slices.Delete(f.fresh, last, last+1)
		f.missed, f.overflowed = true, true
	}
	f.wakeLanes()
}

// claim hands out an ad that a walk has just written to disk, even if the feed is closed. The caller must call feed.done for it.
func (f *feed) claim(j job) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.busy[j.at] = &busyAd{}
}

// inProgress returns the number of ads that are being applied, and a channel that is closed at the latest when none is left.
func (f *feed) inProgress() (int, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.busy), f.changed
}

// putBack returns ads that a lane has received but not attempted.
func (f *feed) putBack(jobs []job) {
	if len(jobs) == 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, j := range jobs {
		f.missed = f.missed || f.busy[j.at].noted
		delete(f.busy, j.at)
		f.freshBytes += j.bytes
	}
	f.fresh = append(f.fresh, jobs...)
	f.wakeLanes()
}

// reverse makes the feed continue at the other end of its in-memory queue. The broken ads of a chain are usually
// adjacent, so after several failures the other end is more likely to be intact.
func (f *feed) reverse() {
	f.mu.Lock()
	defer f.mu.Unlock()
	slices.Reverse(f.fresh)
}

// noteOnDisk tells the feed that ads were added to the backlog on disk without being queued in memory.
func (f *feed) noteOnDisk() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.missed = true
	f.wakeLanes()
}

// skipBackoff makes the feed retry each delayed ad once, without waiting for its backoff.
func (f *feed) skipBackoff() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.missed || !f.pass.ended || len(f.pass.page) > 0 || !f.pass.next.IsZero() { // otherwise no ad is delayed
		f.missed, f.hurried = true, true
	}
	for _, b := range f.busy {
		b.noted = true // the attempt in progress may have started before the publisher fixed the problem
	}
	f.wakeLanes()
}

// setState records whether the scanner may still find ads. It returns false if the feed is already closed.
func (f *feed) setState(s feedState) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state == feedClosed {
		return false
	}
	f.state = s
	f.wakeLanes()
	return true
}

// next returns up to maxBatch ads to apply. The caller must call feed.done for each ad.
//
// If no ad is available, next returns a channel that is closed when the caller should try again. The channel is nil if
// the feed is closed.
func (f *feed) next(maxBatch int) (jobs []job, wait <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state == feedClosed || f.sliceEnded() {
		f.close()
		return nil, nil
	}
	for len(f.fresh) > 0 && len(jobs) < maxBatch {
		j := f.fresh[0]
		f.fresh[0] = job{} // let the blocks be garbage collected
		f.fresh = f.fresh[1:]
		f.freshBytes -= j.bytes
		f.busy[j.at] = &busyAd{}
		jobs = append(jobs, j)
	}
	for more := len(jobs) == 0; more && len(jobs) < maxBatch; {
		var j job
		j, more, f.err = f.fromBacklog()
		if more {
			jobs = append(jobs, j)
		}
	}
	switch {
	case len(jobs) > 0:
		return jobs, nil
	case f.err == nil && (len(f.busy) > 0 || f.state == feedScanning):
		return nil, f.changed
	}
	f.close()
	return nil, nil
}

// needsLane reports whether the feed may have work for one more lane, in addition to the given number of running ones.
func (f *feed) needsLane(running int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	waiting := len(f.fresh) + len(f.pass.page)
	if f.missed {
		waiting++ // one lane must read the backlog again
	}
	return f.state != feedClosed && (!f.pass.ended || waiting > 0 && running < len(f.busy)+waiting)
}

// hasEnough reports whether the in-memory queue is at least a quarter full. If the CPUs are contended, one ad is enough.
func (f *feed) hasEnough(contended bool) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.fresh) >= maxFresh/4 || f.freshBytes >= maxFreshBytes/4 || contended && len(f.fresh) > 0
}

// fromBacklog returns the next ad from the backlog on disk. It skips ads that are being applied, and ads that are
// waiting for their retry time. At the end of the backlog, it starts over if that has changed in the meantime (see
// feed.missed). The caller must hold mu.
func (f *feed) fromBacklog() (job, bool, error) {
	for {
		for len(f.pass.page) > 0 {
			a := f.pass.page[0]
			f.pass.page = f.pass.page[1:]
			if f.busy[a.at] != nil {
				continue
			}
			if a.trouble.Next.After(time.Now()) && !f.pass.hurried {
				f.pass.noteRetry(a.trouble.Next)
				continue
			}
			f.busy[a.at] = &busyAd{}
			return a, true, nil
		}
		if f.writing || f.pass.ended && !f.missed {
			f.overflowed = f.overflowed && f.writing
			return job{}, false, nil
		}
		if f.pass.ended {
			f.pass = backlogPass{hurried: f.hurried}
			f.missed, f.hurried = false, false
		}
		if err := f.readPage(); err != nil {
			return job{}, false, err
		}
	}
}

func (f *feed) readPage() error {
	p := &f.pass
	page, err := f.read(p.after, backlogPage)
	if err != nil {
		return err
	}
	p.page, p.ended = page, len(page) < backlogPage
	if !p.ended {
		p.after = page[len(page)-1].at
	}
	return nil
}

// done tells the feed that an attempt to apply an ad has finished. retryAt is zero if the ad needs no retry.
func (f *feed) done(j job, retryAt time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	noted := f.busy[j.at].noted
	delete(f.busy, j.at)
	f.pass.drop(j)
	f.missed = f.missed || noted
	if !retryAt.IsZero() {
		f.pass.noteRetry(retryAt)
		f.hurried = f.hurried || noted
	}
	if f.missed || len(f.busy) == 0 { // wake waiters only if they may find work or can exit
		f.wakeLanes()
	}
}

// stop closes the feed, even if ads remain.
func (f *feed) stop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.close()
}

func (f *feed) close() {
	if f.state == feedClosed {
		return
	}
	f.state = feedClosed
	close(f.drained)
	f.wakeLanes()
}

func (f *feed) wakeLanes() {
	close(f.changed)
	f.changed = make(chan struct{})
}

// remaining reports whether ads remain on disk, and when the first of them is due. If the feed was closed early, the
// returned time is zero, which means that work is due immediately.
func (f *feed) remaining() (next time.Time, left bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.fresh) > 0 || len(f.pass.page) > 0 || !f.pass.ended || f.missed || len(f.busy) > 0 {
		return time.Time{}, true, f.err
	}
	return f.pass.next, !f.pass.next.IsZero(), f.err
}
