package damage

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file asks the other members whether they have the content of a store that is to be replaced.

// askWithin is the timeout for querying all members.
const askWithin = 10 * time.Second

// askMembers returns the coverage of the sound members of a replicated pool, and an error if any member does not respond.
func askMembers(ctx context.Context, hc *http.Client, find map[peer.ID]string) (sound []admin.Coverage, err error) {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	urls := slices.Sorted(maps.Values(find))
	reports, errs := fetch.All(urls, max(len(urls), 1), func(url string) (admin.Coverage, error) {
		client, err := admin.NewClient(url, hc, "")
		if err != nil {
			return admin.Coverage{}, err
		}
		return client.Coverage(ctx)
	})
	for i, c := range reports {
		switch {
		case errs[i] != nil && lost.IsURL(urls[i]):
			err = errors.New("a lost indexer may have had the content")
		case errs[i] != nil:
			err = fmt.Errorf("ask %s for its content: %w", urls[i], errs[i])
		case c.Replicas > 1 && !c.Damaged && !c.Incomplete:
			sound = append(sound, c)
		}
	}
	return sound, err
}

// checkContained returns an error unless other members have all content of the report own. If own is current, they must also have applied
// its removals. A damaged store may be unable to send its last entries, so it suffices that they have killed the same items themselves.
func checkContained(own admin.Coverage, isCurrent bool, members []admin.Coverage) error {
	byPublisher := make(map[peer.ID][]holdings.Replica)
	for _, c := range members {
		for _, replica := range holdings.ReplicasOf(c) {
			byPublisher[replica.Publisher] = append(byPublisher[replica.Publisher], replica)
		}
	}
	for _, needed := range holdings.ReplicasOf(own) {
		others := slices.DeleteFunc(byPublisher[needed.Publisher], func(other holdings.Replica) bool {
			isBehind := holdings.MayMissRemovals(other.CoveredPublisher, needed.CoveredPublisher)
			return isCurrent && isBehind && other.Log.MayHaveKilledItems(needed.Log.Report)
		})
		isAlone := !isCurrent && len(others) == 0 // the store may have got content since an older report
		if isAlone || !holdings.Compare(others, needed, holdings.ReportedContent, 1).Enough() {
			return fmt.Errorf("no sound replica has all content of %s", needed.Publisher)
		}
	}
	return nil
}
