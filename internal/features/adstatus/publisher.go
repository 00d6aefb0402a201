package adstatus

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// syncStatus is the subset of a publisher's sync status that the page uses.
type syncStatus struct {
	Scan        *run
	ScanHistory []run
	NextTry     time.Time
	Refused     []refusal
	IndexTimes  []indexTime
	Readings    []judge.Reading // one for each indexer that has the publisher
	Admission   judge.Admission
	Hidden      string // "inactive" or "removed" if lookups omit the content of the publisher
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

// chainReadings returns the input of judge.Publisher for the queried peer. It completes the reports of storetheindex.
func (s syncStatus) chainReadings(id peer.ID, info *find.ProviderInfo) []judge.Reading {
	readings := slices.Clone(s.Readings)
	if len(readings) == 0 && info != nil && !s.Admission.NoPublisher {
		readings = []judge.Reading{judge.ReadingOf(info)}
	}
	if len(readings) == 0 {
		return nil
	}
	// Indexers can know a provider from different chains, whose logs are not comparable.
	chain := readings[0].Publisher
	if info != nil && info.Publisher != nil && s.reportsOn(info.Publisher.ID) {
		chain = info.Publisher.ID
	} else if s.reportsOn(id) {
		chain = id
	}
	readings = slices.DeleteFunc(readings, func(r judge.Reading) bool { return !r.Plain && r.Publisher != chain })
	for i := range readings {
		r := &readings[i]
		r.Obstacles.Inactive = r.Obstacles.Inactive || info == nil && s.Hidden != ""
		if last := s.lastRun(); r.Plain && r.LastError == "" && last != nil {
			r.LastError = last.Error
		}
	}
	return readings
}

func (s syncStatus) reportsOn(publisher peer.ID) bool {
	return slices.ContainsFunc(s.Readings, func(r judge.Reading) bool { return r.Publisher == publisher })
}

// explainState determines the publisher's state and adds it to the report r. info is the provider's record. It is nil
// if none of the publisher's content is indexed, or if the publisher is hidden from lookups. unread is the number of
// indexers that did not respond.
func (s syncStatus) explainState(id peer.ID, info *find.ProviderInfo, unread int, r *Report) {
	readings := s.chainReadings(id, info)
	if !judge.Readable(readings) {
		readings, unread = nil, max(unread, 1)
	}
	j := judge.Publisher(readings, unread, s.Admission)
	r.State, r.Finds = string(j.State), j.Finds
	status := http.StatusOK
	if !r.Known && j.State == judge.Unknown {
		status = isOpen.status
	} else if !r.Known {
		status = isUnknown.status
	}
	r.setOutcome(mood{j.State.Shade(), j.State.Word(), status}, j.Sentence())
	if info != nil && slices.ContainsFunc(s.Refused, func(r refusal) bool { return r.Ad == info.LastAdvertisement.String() }) {
		r.say("The pool refused the last advertisement. The reason is below.")
	}
	if s.Admission.Listed && len(readings) == 0 {
		r.say("The pool knows it from another index, which the pool follows.")
	}
	switch j.State {
	case judge.Excluded:
		r.say("Ask the operator of the pool to change the policy.")
		return
	case judge.Unreachable:
		r.say("Start the publisher, and announce its current address.")
	}
	last := s.lastRun()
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
		r.State, r.Finds = string(judge.Excluded), judge.None
		r.setOutcome(isDenied, "This provider is on the pool's denylist: "+api.PlainText(denied.Reason, maxText)+".")
		return
	}
	r.Known = info != nil
	if _, ok := r.notePartial(err); !ok && !errors.Is(err, find.ErrNotFound) {
		r.Partial = partialNotice + "."
	}
	var s syncStatus
	synced := raw != nil && json.Unmarshal(raw, &s) == nil
	if info != nil && info.Publisher != nil && info.Publisher.ID != id && !s.reportsOn(info.Publisher.ID) {
		raw, unread = source.Publisher(ctx, info.Publisher.ID)
		s = syncStatus{}
		synced = raw != nil && json.Unmarshal(raw, &s) == nil
	}
	missing, _ := r.notePartial(unread)
	r.Known = r.Known || synced && (len(s.Readings) > 0 || s.Admission == judge.Admission{})
	switch {
	case info != nil || synced:
		s.explainState(id, info, missing, r)
	case r.Partial != "":
		r.setOutcome(isOpen, "Try again in a few seconds.")
	default:
		r.setOutcome(isUnknown, "No indexer knows this peer. Announce your publisher to the pool, then check again.")
		r.addFallbackPeer(ctx, finder, id)
	}
	if info != nil && info.LastAdvertisement.Defined() {
		r.fact("last advertisement", info.LastAdvertisement.String())
		r.fact("applied", clock(info.LastAdvertisementTime))
	}
	if synced {
		s.tell(r)
	}
	if info != nil {
		addrs := text.All(info.AddrInfo.Addrs[:min(len(info.AddrInfo.Addrs), maxLines)])
		if len(addrs) == 0 {
			addrs = []string{"none: clients cannot retrieve content unless they find the peer's address elsewhere"}
		}
		r.Lists = append(r.Lists, List{"Addresses that clients get", addrs})
	}
}

// addFallbackPeer adds what clients learn from the fallback index about a peer that no indexer knows.
func (r *Report) addFallbackPeer(ctx context.Context, finder find.Finder, id peer.ID) {
	peers, ok := finder.(selection.PeerSelector)
	if !ok {
		return
	}
	info, source, err := peers.SelectPeer(ctx, id, selection.Query{})
	switch {
	case info != nil && source != "":
		r.Lines = []string{"Clients find this provider through the fallback index. This index has none of its content. " +
			"To have that indexed here too, announce its publisher to the pool."}
		r.mood.Word = "In the fallback"
	case isFallbackFailure(err):
		r.say(fallbackNotice)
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
