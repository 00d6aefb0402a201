// Package branch tells whether indexers have the same branch of a publisher's chain.
//
// A publisher that restores a backup, or begins its chain anew, leaves a branch behind. An indexer that
// is down does not learn of that, and an indexer that fetches the chain later never sees the old branch:
//
//	height  1  2  3  4  5
//	        ✓──✓──✓──✓        A, which is down
//	           └──✓──✓──✓     B is higher, and lacks two ads of A
//
// So heights count only when B was seen to have the ad at which A ends.
package branch

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/fetch"
)

// End is where an indexer's part of a chain ends.
type End struct {
	Indexer peer.ID
	// Ad is the newest ad of the part. It is empty if the part has no ad, or the indexer does not name it.
	Ad string
	// Passed is the newest ad that the indexer has followed. The indexer itself reports
	// content that is not on the way to this ad (admin.PublisherRole.OffChain).
	Passed string
}

// EndOf is the end of what an indexer reports of a publisher.
func EndOf(indexer peer.ID, ranges []admin.Range, mark, passed string) End {
	e := End{Indexer: indexer, Ad: mark, Passed: cmp.Or(passed, mark)}
	if n := len(ranges); n > 0 {
		e.Ad = cmp.Or(ranges[n-1].To, mark)
	}
	if len(ranges) == 1 && ranges[0].From == e.Ad {
		e.Ad = ""
	}
	return e
}

// key names the end while its indexer passes more ads.
func (e End) key() End { return End{Indexer: e.Indexer, Ad: e.Ad} }

// Known are the ends of other indexers that one indexer was seen to have. It is replaced, never changed.
// The nil Known is of an indexer that cannot be asked, so its heights have to do.
type Known map[End]bool

// Has reports whether the indexer, which itself ends at own, is on the branch of another one.
func (k Known) Has(own, other End) bool {
	return k == nil || other.Ad == "" || own.Ad == other.Ad || own.Ad == other.Passed || k[other.key()]
}

// Question is whether an indexer that ends at Own is on the branch of Other. Unasked: only what is
// known counts, as the indexer does not answer, or is a holder, which passes ads without their content.
type Question struct {
	Own, Other End
	Unasked    bool
	// Parts are the names of the off-chain parts that the indexer has.
	Parts []string
}

// Witness is an indexer that can be asked.
type Witness interface {
	// Done reports for each of at most batch ads whether the indexer is done with it, and did not skip it.
	Done(ctx context.Context, ads []string) ([]bool, error)
}

const (
	batch = 128 // ads in one request, as the API takes them
	// One call of Ask makes maxRequests, and takes askWithin, at most. The next call goes on.
	maxRequests = 32
	askWithin   = 500 * time.Millisecond
	maxAnswer   = 1 << 20
	// maxAdText is far above the text of any CID. A faulty indexer with longer ones would have whole requests refused.
	maxAdText = 256
)

// Ask returns what is known about the questions, after it has asked the indexer what k lacks. Ends
// that no question names are forgotten. The result is never nil, also with an error.
func (k Known) Ask(ctx context.Context, w Witness, questions []Question) (Known, error) {
	known := make(Known)
	var open []End
	for _, q := range questions {
		switch {
		case q.Other.Ad == "":
		case k[q.Other.key()] || known.Has(q.Own, q.Other) || q.Other.copiedIn(q.Parts):
			known[q.Other.key()] = true
		case !q.Unasked && max(len(q.Other.Ad), len(q.Other.Passed)) <= maxAdText:
			open = append(open, q.Other)
		}
	}
	rand.Shuffle(len(open), func(i, j int) { open[i], open[j] = open[j], open[i] }) // ends that the indexer lacks hold up no others
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	for ends := range slices.Chunk(open[:min(len(open), maxRequests*batch/2)], batch/2) {
		var ads []string
		for _, e := range ends {
			ads = append(ads, e.Ad, e.Passed)
		}
		done, err := w.Done(ctx, ads)
		if err != nil {
			return known, err
		}
		for n, is := range done[:min(len(done), len(ads))] {
			if is {
				known[ends[n/2].key()] = true
			}
		}
	}
	return known, nil
}

// Client asks an indexer at its find or ingest API.
type Client struct{ Server *fetch.Server }

// Done implements Witness.
func (c Client) Done(ctx context.Context, ads []string) (done []bool, err error) {
	var answer struct {
		Statuses []struct{ Indexed, Complete, Imported bool }
	} // of adstatus.Ad
	_, err = c.Server.Do(ctx, fetch.Ask{Method: http.MethodPost, Path: "/sync/status/ad", Header: http.Header{"Accept": {"application/json"}},
		Body: map[string][]string{"Ads": ads}, Limit: maxAnswer}, &answer)
	for _, s := range answer.Statuses {
		// An indexer lists imported advertisements even if another indexer has their content.
		done = append(done, s.Indexed && !s.Imported || s.Complete)
	}
	return done, err
}
