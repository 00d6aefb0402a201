package adstatus

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/judge"
	"github.com/signpost-index/signpost/internal/text"
)

// Report is a human-readable description of what a pool knows about a publisher, an advertisement or content.
type Report struct {
	Title   string
	Problem string   `json:",omitempty"` // why the query could not be answered
	Lines   []string `json:",omitempty"`
	Facts   []Fact   `json:",omitempty"`
	Lists   []List   `json:",omitempty"`
	// Found is true if lookups find the queried content.
	Found bool `json:",omitempty"`
	// Known is true if indexers have reached the publisher or received an announce from it.
	Known bool `json:",omitempty"`
	// Partial is a notice that an indexer did not respond, or empty.
	Partial string `json:",omitempty"`
	missing string // comma-separated addresses of the indexers that did not respond

	mood       mood
	indexTimes []indexTime
}

// mood is the overall result of a query: a short label, the CSS class that displays it, and the HTTP status.
type mood struct {
	Class, Word string
	status      int
}

var (
	isIndexed = mood{"ok", "Indexed", http.StatusOK}
	isFound   = mood{"ok", "Found", http.StatusOK}
	isWaiting = mood{"calm", "Waiting", http.StatusOK}
	isSilent  = mood{"bad", "Unreachable", http.StatusOK}
	isRefused = mood{"bad", "Refused", http.StatusOK}
	isDenied  = mood{"idle", "Taken down", http.StatusGone}
	isUnknown = mood{"idle", "Unknown", http.StatusNotFound}
	isOpen    = mood{"warn", "Inconclusive", http.StatusServiceUnavailable}
	isFailed  = mood{"warn", "Inconclusive", http.StatusInternalServerError}
	isNoKey   = mood{"warn", "Invalid query", http.StatusBadRequest}
)

// Fact is a value with its name.
type Fact struct{ Name, Value string }

// List is a titled list of items.
type List struct {
	Title string
	Items []string
}

func (r *Report) say(line string) { r.Lines = append(r.Lines, line) }

// setOutcome sets the overall result of the report, and appends a line of text that explains it.
func (r *Report) setOutcome(m mood, line string) { r.mood, r.Lines = m, append(r.Lines, line) }

func (r *Report) fact(name, value string) { r.Facts = append(r.Facts, Fact{name, value}) }

// Explain describes what the indexers know about the query, using the given Finder and Source. The query is the peer ID
// of a publisher or provider, or the CID of an advertisement or of content. Explain also returns the matching HTTP
// status code.
func Explain(ctx context.Context, finder find.Finder, source Source, query string) (r Report, status int) {
	id, noPeer := peer.Decode(query[:min(len(query), maxQuery)])
	c, _, noCID := find.ParseCID(query[:min(len(query), maxQuery)])
	ad, noAd := ParseAd(query)
	switch {
	case len(query) > maxQuery:
		r = Report{Title: "This is not a peer ID or CID", Problem: "It is too long.", mood: isNoKey}
	case noPeer == nil:
		r.publisher(ctx, finder, source, id)
	case noAd == nil && ad.Type() == cid.DagJSON:
		r.ad(ctx, source, ad)
	case noCID != nil:
		r = Report{Title: "This is not a peer ID or CID", Problem: noCID.Error() + ".", mood: isNoKey}
	case c.Type() == cid.DagCBOR && knownAd(ctx, source, c):
		r.ad(ctx, source, c)
	default:
		r.explainContent(ctx, finder, c)
	}
	return r, r.mood.status
}

// knownAd reports whether any indexer has an advertisement with the given CID.
func knownAd(ctx context.Context, source Source, c cid.Cid) bool {
	states, err := source.Ads(ctx, []cid.Cid{c})
	return err == nil && states[0].State != Unknown
}

// notePartial records a *find.PartialError in r, and returns the number of indexers that did not respond. ok is false
// for any other non-nil error.
func (r *Report) notePartial(err error) (missing int, ok bool) {
	var partial *find.PartialError
	if errors.As(err, &partial) {
		r.missing = strings.NewReplacer("http://", "", "https://", "").Replace(strings.Join(partial.Missing, ", "))
		r.Partial = "An indexer that may know more did not respond: " + api.PlainText(r.missing, maxText) + "."
		return max(len(partial.Missing), 1), true
	}
	return 0, err == nil
}

func (r *Report) ad(ctx context.Context, source Source, ad cid.Cid) {
	r.Title = "Advertisement"
	states, err := source.Ads(ctx, []cid.Cid{ad})
	if _, ok := r.notePartial(err); !ok {
		r.Problem, r.mood = "The status could not be read. Try again later.", isFailed
		return
	}
	a := states[0]
	switch {
	case a.Imported:
		r.setOutcome(isIndexed, "The advertisement was processed by storetheindex, and this pool imported that index. "+
			"Clients find the content that storetheindex had.")
	case a.Indexed:
		line := "It is indexed"
		if !a.IndexedTime.IsZero() {
			line = "It was indexed " + clock(a.IndexedTime)
		}
		if s := a.Stages; s != nil && !s.Announced.IsZero() && s.Indexed.After(s.Announced) {
			line += ", " + text.Took(s.Indexed.Sub(s.Announced)) + " after its announce"
		}
		r.setOutcome(isIndexed, line+". Clients find its content.")
	case a.Skipped:
		r.setOutcome(isRefused, "The pool refused it "+humanize.Time(a.SkippedTime)+": "+api.PlainText(a.SkipReason, maxText)+".")
		r.say(refusalRemedy(a.SkipReason))
	case a.Frozen:
		r.setOutcome(isWaiting,
			"The advertisement arrived while the indexer was frozen. It will be fetched when another indexer takes over, "+
				"or after the freeze ends.")
	case a.Replicating:
		r.setOutcome(isWaiting, "One indexer has applied the advertisement. The pool reports it as indexed once the other replicas "+
			"have caught up, or in a minute at the latest.")
	case a.State == Pending:
		r.setOutcome(isWaiting, "It is waiting to be indexed.")
		if a.Reason != "" {
			r.say("The last attempt failed: " + text.Cause(api.PlainText(a.Reason, maxText)) + ".")
		}
		if !a.NextTry.IsZero() {
			r.say("The next attempt is " + formatDueTime(a.NextTry) + ", or when the publisher announces again.")
		}
	case r.Partial != "":
		r.setOutcome(isOpen, "Try again in a few seconds.")
	default:
		r.setOutcome(isUnknown, "No indexer has a record of this advertisement. If it is new, announce it. "+
			"An advertisement that is no longer in the publisher's chain will not be indexed.")
	}
}

// syncStatus is the subset of a publisher's sync status that the page uses.
type syncStatus struct {
	Scan        *run
	ScanHistory []run
	NextTry     time.Time
	Refused     []refusal
	IndexTimes  []indexTime
	Readings    []judge.Reading // one for each indexer that has the publisher
	Hidden      string          // "inactive" or "removed" if lookups omit the content of the publisher
}

type run struct {
	StartTime time.Time
	Error     string
}

type refusal struct {
	Ad, Reason string
	Time       time.Time
}

// lastRun returns the running or most recent sync of the publisher, or nil.
func (s syncStatus) lastRun() *run {
	if s.Scan == nil && len(s.ScanHistory) > 0 {
		return &s.ScanHistory[0]
	}
	return s.Scan
}

// explainState determines the publisher's state and adds it to the report r. info is the provider's record. It is nil
// if none of the publisher's content is indexed, or if the publisher is hidden from lookups. unread is the number of
// indexers that did not respond.
func (s syncStatus) explainState(info *find.ProviderInfo, unread int, r *Report) {
	readings := s.Readings
	if !judge.Readable(readings) {
		readings, unread = nil, max(unread, 1)
	} else if len(readings) == 0 && info != nil {
		readings = []judge.Reading{judge.ReadingOf(info)}
	}
	j := judge.Publisher(readings, unread)
	last := s.lastRun()
	switch {
	case info != nil && info.Inactive, info == nil && s.Hidden != "":
		r.setOutcome(isSilent, "The pool has not reached the publisher for a long time, so clients do not find its content."+
			" Start the publisher, and announce its current address.")
		return
	case info != nil && j.State.Found() &&
		slices.ContainsFunc(s.Refused, func(r refusal) bool { return r.Ad == info.LastAdvertisement.String() }):
		r.setOutcome(isRefused, "The pool refused the last advertisement. The reason is below.")
		return
	case last != nil && last.Error != "" && j.State == judge.Indexed: // the sync status is more recent than the stored state
		j.State = judge.Unreached
	}
	r.setOutcome(mood{j.State.Shade(), j.State.Word(), http.StatusOK}, j.Sentence())
	if j.Cause != "" && (last == nil || last.Error == "") {
		r.say("The last error: " + text.Cause(api.PlainText(j.Cause, maxText)) +
			". The pool retries automatically, and immediately when the publisher announces.")
	}
}

func (r *Report) publisher(ctx context.Context, finder find.Finder, source Source, id peer.ID) {
	r.Title = "Provider " + text.Short(id.String())
	early, cancel := ctx, func() {}
	if end, ok := ctx.Deadline(); ok { // leave half of the time for the Source.Publisher call
		early, cancel = context.WithTimeout(ctx, time.Until(end)/2)
	}
	var raw json.RawMessage
	var unread error
	var asked sync.WaitGroup
	// Most providers publish their own advertisements, so query the publisher with the provider's ID in parallel.
	asked.Go(func() { raw, unread = source.Publisher(ctx, id) })
	info, err := finder.Provider(early, id)
	cancel()
	asked.Wait()
	var denied *find.DeniedError
	if errors.As(err, &denied) {
		r.setOutcome(isDenied, "This provider is on the pool's denylist: "+api.PlainText(denied.Reason, maxText)+".")
		return
	}
	r.Known = info != nil
	if _, ok := r.notePartial(err); !ok && !errors.Is(err, find.ErrNotFound) {
		r.Partial = "An indexer that may know more did not respond."
	}
	if info != nil && info.Publisher != nil && info.Publisher.ID != id {
		raw, unread = source.Publisher(ctx, info.Publisher.ID)
	}
	missing, _ := r.notePartial(unread)
	var s syncStatus
	synced := raw != nil && json.Unmarshal(raw, &s) == nil
	if info != nil || synced {
		s.explainState(info, missing, r)
	}
	if info != nil && info.LastAdvertisement.Defined() {
		r.fact("last advertisement", info.LastAdvertisement.String())
		r.fact("applied", clock(info.LastAdvertisementTime))
	}
	if synced {
		s.tell(r)
		r.Known = true
	}
	if info != nil {
		addrs := text.All(info.AddrInfo.Addrs[:min(len(info.AddrInfo.Addrs), maxLines)])
		if len(addrs) == 0 {
			addrs = []string{"none: clients cannot retrieve content unless they find the peer's address elsewhere"}
		}
		r.Lists = append(r.Lists, List{"Addresses that clients get", addrs})
	}
	if !r.Known && r.Partial != "" {
		r.setOutcome(isOpen, "Try again in a few seconds.")
	} else if !r.Known {
		r.setOutcome(isUnknown, "No indexer knows this peer. Announce your publisher to the pool, then check again.")
	}
}

func (s syncStatus) tell(r *Report) {
	if last := s.lastRun(); last != nil {
		if last.Error != "" {
			r.say("The last sync with the publisher failed: " + text.Cause(api.PlainText(last.Error, maxText)) + ".")
		}
		r.addIndexTimes(s.IndexTimes)
		r.fact("last sync", clock(last.StartTime))
	}
	if !s.NextTry.IsZero() {
		r.fact("next sync", formatDueTime(s.NextTry)+", or when the publisher announces")
	}
	var refused []string
	for _, ad := range s.Refused {
		refused = append(refused, ad.Ad+", "+humanize.Time(ad.Time)+": "+api.PlainText(ad.Reason, maxText)+". "+refusalRemedy(ad.Reason))
	}
	if len(refused) > 0 {
		r.Lists = append(r.Lists, List{"Recently refused", refused[:min(len(refused), maxLines)]})
	}
}

// explainContent reports in r whether lookups find a CID.
func (r *Report) explainContent(ctx context.Context, finder find.Finder, c cid.Cid) {
	r.Title = "Content"
	for _, err := range finder.Find(ctx, c.Hash()) {
		var denied *find.DeniedError
		switch {
		case err == nil:
			r.Found = true
			r.setOutcome(isFound, "Clients find it.")
		case errors.As(err, &denied):
			r.setOutcome(isDenied, "It was taken down: "+api.PlainText(denied.Reason, maxText)+".")
		default:
			r.setOutcome(isOpen, "An indexer that may have this content did not respond. Try again in a few seconds.")
		}
		return
	}
	r.setOutcome(isUnknown, "No provider is known. Check that the content has been published. "+
		"An advertisement is normally indexed soon after its announce. To see the cause of a delay, look up the provider's peer ID.")
}

// formatDueTime formats the time of a scheduled event, which may be overdue.
func formatDueTime(t time.Time) string {
	if time.Until(t) < time.Second {
		return "in a moment"
	}
	return clock(t)
}

func clock(t time.Time) string {
	return humanize.Time(t) + " (" + t.UTC().Format("2006-01-02 15:04:05 UTC") + ")"
}
