// Package branch determines whether indexers have the same branch of a publisher's chain.
//
// A publisher that restores a backup or restarts its chain abandons a branch. An indexer that is down does not learn of
// the fork, and an indexer that fetches the chain later never sees the old branch:
//
//	height  1  2  3  4  5
//	        ✓──✓──✓──✓        A, which is down
//	           └──✓──✓──✓     B is higher, but is missing two of A's ads
//
// The heights of A and B are therefore comparable only if B is known to have A's last ad. Conversely, an indexer C that has followed a
// fork to a shorter branch has a lower height than A, although it has all of A's content:
//
//	height  1  2  3  4
//	        ✓──✓──✓──✓        C has passed A's checkpoint,
//	           └──✓           and is now at height 3
package branch

import (
	"cmp"
	"context"
	"iter"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

// End describes the last advertisement of the part of a chain that one indexer stores.
type End struct {
	Indexer peer.ID
	// Ad is the newest ad in the indexer's ranges. It is empty if the ranges have no ad, or the indexer does not report it.
	Ad string
	// Passed is the newest ad that the indexer has processed, even if it did not store the content. Content from other
	// branches of the chain is reported separately; see admin.PublisherRole.OffChain.
	Passed string
	Height uint64 // the height of the indexer's checkpoint
	// Beyond is the newest ad that the indexer has applied beyond a gap; see admin.PublisherRole.BeyondGap.
	Beyond string
}

// EndOf derives an End from an indexer's report about a publisher.
func EndOf(indexer peer.ID, ranges []admin.Range, mark, passed string, height uint64) End {
	e := End{Indexer: indexer, Ad: mark, Passed: cmp.Or(passed, mark), Height: height}
	if n := len(ranges); n > 0 {
		e.Ad = cmp.Or(ranges[n-1].To, mark)
	}
	if len(ranges) == 1 && ranges[0].From == e.Ad {
		e.Ad = ""
	}
	return e
}

// WithBeyond returns e with the field Beyond set.
func (e End) WithBeyond(ad string) End {
	e.Beyond = ad
	return e
}

// beyond returns an End for the ad e.Beyond.
func (e End) beyond() End { return unplaced(e.Indexer, e.Beyond) }

// unplaced returns an End for an ad whose height is unknown, and may exceed that of any checkpoint.
func unplaced(indexer peer.ID, ad string) End {
	return End{Indexer: indexer, Ad: ad, Passed: ad, Height: math.MaxUint64}
}

// key returns e with only the fields Indexer and Ad, for use as a key of Known. The other fields are omitted because they change whenever
// the indexer processes another ad, even if its ranges stay the same.
func (e End) key() End { return End{Indexer: e.Indexer, Ad: e.Ad} }

// Known records what one indexer has confirmed about the ads of other indexers. A Known is immutable. It has two kinds of keys:
//
//   - A key with only the fields Indexer and Ad means that the confirming indexer has that ad of the other indexer, so the two are on the
//     same branch; see [Known.Has].
//   - A key that also has the field Passed means that the confirming indexer's checkpoint has passed that ad; see [Known.HasPassed].
//
// A nil Known represents an indexer that cannot be queried. That indexer is assumed to be on every branch, so only
// heights are compared.
type Known map[End]bool

// Has reports whether two indexers are on the same branch. own is the last ad of the indexer that k belongs to, and
// other is the last ad of the second indexer.
func (k Known) Has(own, other End) bool {
	// An indexer that took the publisher over at the other's last ad is on the same branch, even if it has no content yet.
	tookOverThere := own.Ad == "" && own.Passed == other.Ad && own.Height == other.Height
	return k == nil || other.Ad == "" || own.Ad == other.Ad || own.Ad == other.Passed || tookOverThere || k[other.key()]
}

// HasBeyond reports whether the indexer that k belongs to has processed the ad other.Beyond, if there is one.
func (k Known) HasBeyond(own, other End) bool {
	return own.Beyond == other.Beyond || k.Has(own, other.beyond())
}

// HasMissing reports whether the indexer that k belongs to is known to have processed an ad that another indexer is missing. See
// [MissingQuestion].
func (k Known) HasMissing(other peer.ID, ad string) bool { return k[unplaced(other, ad).key()] }

// HasPassed reports whether the checkpoint of the indexer that k belongs to has passed every ad that the other indexer has processed.
// [Known.Ask] checks this only if k's indexer has off-chain content, such as an abandoned branch, and is not higher than the other
// indexer. In all other cases, HasPassed returns false.
func (k Known) HasPassed(other End) bool { return other.Passed != "" && k[other.WithBeyond("")] }

// HasPassedAny reports whether HasPassed is true for some End.
func (k Known) HasPassedAny() bool {
	for end := range k {
		if end.Passed != "" {
			return true
		}
	}
	return false
}

// Question asks whether two indexers are on the same branch of a chain. Own is the last ad of the indexer that is queried, and Other is
// the last ad of the other indexer.
type Question struct {
	Own, Other End
	// Unasked makes Known.Ask answer without sending a request, for example because the queried indexer is unresponsive.
	Unasked bool
	// Holder is set if the queried indexer processes new ads without storing their content (admin.RoleHolder). Its response then does not
	// show that it has the other indexer's content, but can show that the other indexer is on an abandoned branch.
	Holder bool
	// Parts names the queried indexer's off-chain content, with one name for each import or abandoned branch.
	Parts []string
	// optional is set for questions that can wait until all others have been asked.
	optional bool
}

// MissingQuestion returns a Question that asks whether own.Indexer has processed an ad that the indexer other is missing.
func MissingQuestion(own End, other peer.ID, ad string, unasked bool) Question {
	return Question{Own: own, Other: unplaced(other, ad), Unasked: unasked, optional: true}
}

// asksForContent reports whether a response can show that the queried indexer has the content of the ad q.Other.Ad.
func (q Question) asksForContent() bool { return !q.Unasked && !q.Holder }

// mayBeShortened reports whether the queried indexer may have left the other indexer's branch in a fork, for a branch that is shorter or
// equally long. Ask then also checks whether the queried indexer's checkpoint has passed the last ad that the other indexer has
// processed. A restart can invalidate that answer, so Ask never reuses it.
func (q Question) mayBeShortened() bool {
	return len(q.Parts) > 0 && !q.Unasked && q.Own.Height <= q.Other.Height && q.Own.Passed != q.Other.Passed
}

// expand yields the questions. If a question has an ad in Other.Beyond, expand moves that ad to a separate question.
func expand(questions []Question) iter.Seq[Question] {
	return func(yield func(Question) bool) {
		for _, q := range questions {
			if q.Other.Beyond != "" && !yield(Question{Own: q.Own, Other: q.Other.beyond(), Unasked: q.Unasked, Holder: q.Holder}) {
				return
			}
			q.Other.Beyond = ""
			if !yield(q) {
				return
			}
		}
	}
}

// Witness is an indexer that can be queried about ads.
type Witness interface {
	// Progress reports how far the indexer is with each ad. A call has at most maxAdsPerRequest ads.
	Progress(ctx context.Context, ads []string) ([]Progress, error)
}

// Progress says how far an indexer is with an ad.
type Progress int

const (
	NotDone  Progress = iota
	Early             // the indexer has processed the ad, but its checkpoint has not reached it
	Done              // the indexer has processed the ad, and did not skip it
	Complete          // like Done, for the ad and all older ads
)

const (
	maxAdsPerRequest = 128 // the API's limit on ads per request
	// One call of Ask makes at most maxRequests requests, within askTimeout. Later calls handle the remaining
	// questions.
	maxRequests = 32
	askTimeout  = 500 * time.Millisecond
	maxAnswer   = 1 << 20
	// maxAdText is the maximum length of an ad's CID as text, and is far more than any real CID needs. Longer strings
	// from a faulty indexer are skipped, because they would cause the whole request to be rejected.
	maxAdText = 256
)

// Ask returns a new Known that answers the questions. It reuses the answers in k, and queries the indexer w for the
// rest. Entries of k that no question mentions are dropped. The result is never nil, even with an error.
func (k Known) Ask(ctx context.Context, w Witness, questions []Question) (Known, error) {
	known := make(Known)
	var open, optional []Question
	for q := range expand(questions) {
		if q.Other.Ad == "" {
			continue
		}
		sameBranch := k[q.Other.key()] || known.Has(q.Own, q.Other) || q.Other.endsImport(q.Parts)
		if sameBranch {
			known[q.Other.key()] = true
		}
		isOpen := !sameBranch && q.asksForContent() || q.mayBeShortened()
		switch {
		case !isOpen || max(len(q.Other.Ad), len(q.Other.Passed)) > maxAdText:
		case q.optional:
			optional = append(optional, q)
		default:
			open = append(open, q)
		}
	}
	// Shuffle the questions, because one call may not get to all of them. Otherwise, questions that always get a
	// negative answer could keep the others from ever being asked.
	open = append(shuffled(open), shuffled(optional)...)
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	for batch := range slices.Chunk(open[:min(len(open), maxRequests*maxAdsPerRequest/2)], maxAdsPerRequest/2) {
		var ads []string
		for _, q := range batch {
			ads = append(ads, q.Other.Ad, q.Other.Passed)
		}
		answers, err := w.Progress(ctx, ads)
		if err != nil {
			return known, err
		}
		for n, progress := range answers[:min(len(answers), len(ads))] {
			q := batch[n/2]
			// Early means that the indexer has processed the ad, but its checkpoint has not reached it. That counts only if the
			// checkpoint is lower than the ad. Otherwise, the indexer has only just started to follow a fork to the ad's branch. Its
			// height is then still that of the old branch, and must not be compared with the other indexer's height.
			if q.asksForContent() && (progress >= Done || progress == Early && q.Own.Height < q.Other.Height) {
				known[q.Other.key()] = true
			}
			if progress == Complete && q.mayBeShortened() && ads[n] == q.Other.Passed {
				known[q.Other] = true
			}
		}
	}
	return known, nil
}

func shuffled(questions []Question) []Question {
	rand.Shuffle(len(questions), func(i, j int) { questions[i], questions[j] = questions[j], questions[i] })
	return questions
}

// Select returns the entries of k that the questions mention. It also reports whether a later call of Ask may learn more.
func (k Known) Select(questions []Question) (selected Known, open bool) {
	selected = make(Known)
	for q := range expand(questions) {
		if k[q.Other.key()] {
			selected[q.Other.key()] = true
		} else if q.Other.Ad != "" && q.asksForContent() {
			open = true
		}
		if q.mayBeShortened() {
			open = true
			if k.HasPassed(q.Other) {
				selected[q.Other] = true
			}
		}
	}
	return selected, open
}

// Client is a Witness that queries an indexer's find or ingest API.
type Client struct{ Server *fetch.Server }

// Progress implements Witness.
func (c Client) Progress(ctx context.Context, ads []string) (all []Progress, err error) {
	var answer struct {
		Statuses []struct{ Indexed, Complete, Imported, Early bool }
	} // the fields are a subset of adstatus.Ad
	_, err = c.Server.Do(ctx,
		fetch.Ask{Method: http.MethodPost, Path: "/sync/status/ad", Header: http.Header{"Accept": {"application/json"}},
			Body: map[string][]string{"Ads": ads}, Limit: maxAnswer}, &answer)
	for _, s := range answer.Statuses {
		progress := NotDone
		switch {
		case s.Early && !s.Imported:
			progress = Early
		case s.Complete:
			progress = Complete
		case s.Indexed && !s.Imported:
			// An imported advertisement is reported as Indexed even if its content is on another indexer, so it does not count.
			progress = Done
		}
		all = append(all, progress)
	}
	return all, err
}
