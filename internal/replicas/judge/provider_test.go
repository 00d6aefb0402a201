package judge

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
)

func adAt(height uint64) cid.Cid {
	if height == 0 {
		return cid.Undef
	}
	mh, _ := multihash.Sum(fmt.Append(nil, height), multihash.SHA2_256, -1) // Sum cannot fail for SHA2_256
	return cid.NewCidV1(cid.DagJSON, mh)
}

// record returns the provider record as reported by one of two replicas. The checkpoints are given as pairs of a height and an age in
// seconds, newest first.
func record(indexer peer.ID, lag int, checkpoints ...uint64) *find.ProviderInfo {
	now := time.Unix(1e9, 0)
	info := &find.ProviderInfo{Publisher: &peer.AddrInfo{ID: "p"}, Lag: lag, Replica: &find.ReplicaProgress{Indexer: indexer, Replicas: 2}}
	for pair := range slices.Chunk(checkpoints, 2) {
		c := find.Checkpoint{Ad: adAt(pair[0]), Height: pair[0], Time: now.Add(-time.Duration(pair[1]) * time.Second), AgeSeconds: float64(pair[1])}
		if info.Replica.Checkpoints = append(info.Replica.Checkpoints, c); len(info.Replica.Checkpoints) == 1 {
			info.LastAdvertisement, info.LastAdvertisementTime = c.Ad, c.Time
		}
	}
	return info
}

func TestLastAdvertisementSurvivesACrash(t *testing.T) {
	plain := func(info *find.ProviderInfo) *find.ProviderInfo {
		info.Replica = nil
		return info
	}
	forked := func(info *find.ProviderInfo) *find.ProviderInfo {
		info.LastAdvertisement, info.Replica.Checkpoints[0].Ad = adAt(1000), adAt(1000)
		return info
	}
	partial := func(info *find.ProviderInfo) *find.ProviderInfo {
		info.Replica.Partial = true
		return info
	}
	otherPublisher := func(info *find.ProviderInfo) *find.ProviderInfo {
		info.Publisher = &peer.AddrInfo{ID: "q"}
		return info
	}
	// holder makes info look like the record of a former owner. Such an indexer keeps reading the chain, but stores no content after the
	// advertisement at height stop.
	holder := func(info *find.ProviderInfo, stop uint64) *find.ProviderInfo {
		info.FrozenAt, info.FrozenAtTime = adAt(stop), time.Unix(1e9, 0)
		return plain(info)
	}
	reading := func(height uint64) *find.ProviderInfo {
		info := holder(record("c", 0, height, 0), 3)
		info.ReadHeight = height
		return info
	}
	idle := reading(3)
	idle.ReadAgeSeconds = 60
	// This holder has made no progress on a longer branch for a minute, but its clock is an hour ahead.
	abandoned := reading(12)
	abandoned.ReadAgeSeconds, abandoned.LastAdvertisementTime = 60, abandoned.LastAdvertisementTime.Add(time.Hour)
	for _, c := range []struct {
		name    string
		records []*find.ProviderInfo
		want    uint64
	}{
		{"both replicas are level", []*find.ProviderInfo{record("a", 0, 9, 0), record("b", 0, 9, 0)}, 9},
		{"one is slightly ahead", []*find.ProviderInfo{record("a", 0, 9, 0, 8, 0, 5, 15), record("b", 1, 8, 0, 5, 15)}, 8},
		{"one has just followed a fork", []*find.ProviderInfo{record("a", 0, 9, 30), forked(record("b", 0, 9, 0))}, 9},
		{"one responds, and the publisher is busy", []*find.ProviderInfo{record("a", 0, 9, 0, 5, 15, 2, 60)}, 5},
		{"one responds, and the publisher is idle", []*find.ProviderInfo{record("a", 0, 9, 15)}, 9},
		{"one responds, and the publisher is new", []*find.ProviderInfo{record("a", 0, 1, 0)}, 0},
		{"one answers at two addresses", []*find.ProviderInfo{record("a", 0, 1, 0), record("a", 0, 1, 0)}, 0},
		{"the other is far behind", []*find.ProviderInfo{record("a", 0, 9, 0, 5, 15, 3, 60), record("b", 8, 1, 0)}, 3},
		{"a new owner continues from a holder", []*find.ProviderInfo{record("a", 0, 9, 0), plain(record("b", 0, 8, 30))}, 8},
		{"a holder is ahead of a new owner", []*find.ProviderInfo{record("a", 0, 8, 0), holder(record("b", 0, 9, 0), 8)}, 8},
		{"a holder is ahead of an empty owner", []*find.ProviderInfo{record("a", 0), holder(record("b", 0, 9, 0), 8)}, 8},
		{"a holder has read as much", []*find.ProviderInfo{record("a", 0, 9, 0, 8, 0), record("b", 0, 9, 0, 8, 0), reading(9)}, 9},
		{"a holder may miss a removal", []*find.ProviderInfo{record("a", 0, 9, 20, 8, 20), record("b", 0, 9, 20, 8, 20), reading(8)}, 8},
		{"a holder is on another branch", []*find.ProviderInfo{record("a", 0, 9, 1, 2, 60), record("b", 0, 9, 1, 2, 60), abandoned}, 2},
		{"a holder has lagged for a minute", []*find.ProviderInfo{record("a", 0, 9, 60), record("b", 0, 9, 60), reading(8)}, 9},
		{"one has taken over without the content", []*find.ProviderInfo{record("a", 0, 9, 1, 5, 15), partial(record("b", 0, 9, 0))}, 5},
		{"a new publisher has just been handed off", []*find.ProviderInfo{record("a", 0, 3, 0), partial(record("b", 0, 3, 0)), reading(3)}, 0},
		{"both owners have just handed off", []*find.ProviderInfo{partial(record("a", 0, 3, 0)), partial(record("b", 0, 3, 0)), reading(3)}, 0},
		{"both owners of an idle publisher have handed off", []*find.ProviderInfo{partial(record("a", 0, 3, 0)), idle}, 3},
		{"two publishers are unconfirmed", []*find.ProviderInfo{record("a", 0, 2, 0), otherPublisher(record("b", 0, 9, 1, 5, 15))}, 5},
		{"the pool is not replicated", []*find.ProviderInfo{plain(record("a", 0, 9, 0)), plain(record("b", 0, 8, 30))}, 9},
	} {
		for range 2 {
			got := Provider(c.records)
			if got.LastAdvertisement != adAt(c.want) || got.Replica != nil || got.ReadHeight != 0 {
				t.Errorf("%s: got %+v, want the advertisement at height %d", c.name, got, c.want)
			}
			slices.Reverse(c.records)
		}
	}
}
