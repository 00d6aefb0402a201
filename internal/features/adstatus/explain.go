package adstatus

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// Report is a human-readable description of what a pool knows about a publisher, an advertisement or content.
type Report struct {
	Title   string
	Problem string   `json:",omitempty"` // why the query could not be answered
	Lines   []string `json:",omitempty"`
	Facts   []Fact   `json:",omitempty"`
	Lists   []List   `json:",omitempty"`
	// State is the state of a publisher or provider. Finds says how much of its content clients find: "all", "some" or
	// "none". It is empty if the indexers cannot tell.
	State string `json:",omitempty"`
	Finds string `json:",omitempty"`
	// Found is true if lookups find the queried content, in the index itself or in its fallback.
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
	isHidden  = mood{"warn", "Hidden", http.StatusOK}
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
	id, noPeer := userinput.PeerID(query[:min(len(query), maxQuery)])
	c, _, noCID := find.ParseCID(query[:min(len(query), maxQuery)])
	ad, noAd := ParseAd(query)
	switch {
	case len(query) > maxQuery:
		r = Report{Title: "This is not a peer ID or CID", Problem: fmt.Sprintf("It is too long: the limit is %d characters.", maxQuery),
			mood: isNoKey}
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
		return r, r.mood.status
	}
	// A version 0 CID is also a valid peer ID, and content can have the codec of an advertisement.
	unknownPeer := noPeer == nil && !r.Known && strings.HasPrefix(query, "Qm")
	unknownAd := noPeer != nil && (r.mood == isUnknown || r.mood == isOpen)
	if noCID == nil && (unknownPeer || unknownAd) {
		var content Report
		fallbackFailed := content.explainContent(ctx, finder, c)
		switch {
		case fallbackFailed && unknownAd: // the state of an advertisement does not depend on the fallback
			r.say("It may also be the CID of content. " + fallbackNotice)
		case content.mood == isFound, content.mood == isDenied, content.mood == isOpen && r.mood == isUnknown:
			r = content
		case unknownPeer && content.mood == isUnknown:
			r.Title = "Content or provider"
			r.Lines[0] = "As a peer ID: " + r.Lines[0]
			r.Lines = slices.Insert(r.Lines, 0, "As a CID: "+content.Lines[0])
		}
	}
	return r, r.mood.status
}

// knownAd reports whether any indexer has an advertisement with the given CID.
func knownAd(ctx context.Context, source Source, c cid.Cid) bool {
	states, err := source.Ads(ctx, []cid.Cid{c})
	return err == nil && states[0].State != Unknown
}

const partialNotice = "An indexer that may know more did not respond"

// notePartial records a *find.PartialError in r, and returns the number of indexers that did not respond. ok is false
// for any other non-nil error.
func (r *Report) notePartial(err error) (missing int, ok bool) {
	var partial *find.PartialError
	if errors.As(err, &partial) {
		r.missing = strings.NewReplacer("http://", "", "https://", "").Replace(strings.Join(partial.Missing, ", "))
		r.Partial = partialNotice + ": " + api.PlainText(r.missing, maxText) + "."
		return max(len(partial.Missing), 1), true
	}
	return 0, err == nil
}

// mayBeGone qualifies the outcome of an advertisement. Indexers do not store which record an advertisement has changed, so they cannot tell
// what has become of its content.
const mayBeGone = "Its content may have been withdrawn, deleted or taken down since. To check, look up a CID of the content."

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
		r.setOutcome(isIndexed, "The advertisement was processed by storetheindex, and this pool imported that index.")
		r.say(mayBeGone)
	case a.Indexed && a.Verdict == "superseded":
		r.setOutcome(isIndexed, "It is processed. Clients do not find its content, because a newer advertisement has removed it.")
	case a.mayBeHidden():
		r.setOutcome(isHidden, "It is indexed, but clients may not find its content: "+api.PlainText(a.Reason, maxText)+".")
	case a.Indexed:
		line := "It is indexed"
		if !a.IndexedTime.IsZero() {
			line = "It was indexed " + clock(a.IndexedTime)
		}
		if s := a.Stages; s != nil && !s.Announced.IsZero() && s.Indexed.After(s.Announced) {
			line += ", " + text.Took(s.Indexed.Sub(s.Announced)) + " after its announce"
		}
		r.setOutcome(isIndexed, line+".")
		r.say(mayBeGone)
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

// fallbackNotice tells that only the fallback index has kept a lookup from being conclusive.
const fallbackNotice = "The fallback index, which may know more, did not respond."

// isFallbackFailure reports whether err says that the fallback index did not respond, and all indexers did.
func isFallbackFailure(err error) bool {
	partial, ok := errors.AsType[*find.PartialError](err)
	return ok && partial.Header() == selection.FallbackBackend
}

// explainContent reports in r whether clients find a CID. It returns true if that is unknown only because of the fallback index.
func (r *Report) explainContent(ctx context.Context, finder find.Finder, c cid.Cid) (fallbackFailed bool) {
	r.Title = "Content"
	var source string // an index yields its own results first
	_, err := find.SourceOf(finder).Select(ctx, c.Hash(), selection.Query{}, func(result find.ProviderResult) bool {
		r.Found, source = true, result.Source
		return false
	})
	var denied *find.DeniedError
	switch {
	case r.Found && source != "":
		r.setOutcome(isFound, "Clients find it through the fallback index. This index returned no result of its own.")
	case r.Found:
		r.setOutcome(isFound, "Clients find it.")
	case errors.As(err, &denied):
		r.setOutcome(isDenied, "It was taken down: "+api.PlainText(denied.Reason, maxText)+".")
	case isFallbackFailure(err):
		r.setOutcome(isOpen, "This index has no result of its own. "+fallbackNotice+" Try again in a few seconds.")
		return true
	case err != nil:
		r.setOutcome(isOpen, "An indexer that may have this content did not respond. Try again in a few seconds.")
	default:
		r.setOutcome(isUnknown, "No provider is known. Check that the content has been published. "+
			"An advertisement is normally indexed soon after its announce. To see the cause of a delay, look up the provider's peer ID.")
	}
	return false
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
