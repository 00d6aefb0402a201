package judge

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

var older, newer = segment.ID{Born: 1}, segment.ID{Born: 2}

// owner returns the Reading (status report) of an indexer that reads the publisher's chain, and has the given number of items.
func owner(id peer.ID, items uint32) Reading {
	log := &admin.Log{Duty: placement.Read}
	log.Role, log.Segments = segment.Owner, segment.Holdings{older: {Applied: items, Live: items, Have: items, Needs: items}}
	return Reading{Indexer: id, PublisherRole: admin.PublisherRole{Role: admin.RoleOwner, Log: log, Mark: mark(items)}}
}

// unlogged is like owner, for an indexer that reports no log.
func unlogged(id peer.ID, ads uint32) Reading {
	return Reading{Indexer: id, PublisherRole: admin.PublisherRole{Role: admin.RoleOwner, Mark: mark(ads)}}
}

func mark(height uint32) string { return strings.Repeat("|", int(height)) }

// with returns r with the given changes.
func (r Reading) with(changes ...func(*Reading)) Reading {
	for _, change := range changes {
		change(&r)
	}
	return r
}

func silent(r *Reading)   { r.Silent = true }
func awaited(r *Reading)  { r.Awaited = true }
func failing(r *Reading)  { r.LastError = "refused" }
func frozen(r *Reading)   { r.Frozen = true }
func plain(r *Reading)    { r.Plain = true }
func follower(r *Reading) { r.Log.Duty = placement.Follow }
func holder(r *Reading) {
	r.Role, r.Log.Role, r.Log.Duty = admin.RoleHolder, segment.Holder, placement.Follow
}

func pending(n int) func(*Reading)    { return func(r *Reading) { r.Pending = n } }
func leftOut(n int) func(*Reading)    { return func(r *Reading) { r.Frozen, r.LeftOut = true, n } }
func after(id peer.ID) func(*Reading) { return func(r *Reading) { r.Continued = id } }

// onlyNewer leaves an owner's items to other indexers, and gives it two items of a newer segment.
func onlyNewer(r *Reading) {
	h := r.Log.Segments[older]
	r.Log.Segments = segment.Holdings{older: {Applied: h.Applied, Live: h.Live}, newer: {Applied: 2, Live: 2, Have: 2, Needs: 2}}
}

func TestStateIsNeverIndexedIfContentIsNotFound(t *testing.T) {
	for _, c := range []struct {
		name     string
		readings []Reading
		unread   int
		want     State
		missing  int
		whole    int
	}{
		{"one owner has all", []Reading{owner("x", 3)}, 0, Indexed, 0, 1},
		{"one owner has all, and its publisher sleeps", []Reading{owner("x", 3).with(failing)}, 0, Unreached, 0, 1},
		{"a new head is announced, and cannot be fetched", []Reading{owner("x", 3).with(failing, awaited)}, 0, Unreached, 1, 1},
		{"the reader knows the announced head", []Reading{owner("x", 3).with(follower, awaited), owner("y", 3).with(failing)}, 0, Unreached, 0, 2},
		{"two replicas", []Reading{owner("x", 3), owner("y", 3)}, 0, Indexed, 0, 2},
		{"the second replica is behind", []Reading{owner("x", 3), owner("y", 1).with(pending(2))}, 0, Indexed, 0, 1},
		{"a second replica does not answer", []Reading{owner("x", 3), owner("y", 3).with(silent)}, 0, Indexed, 0, 1},
		{"the only replica does not answer", []Reading{owner("x", 3).with(silent)}, 0, Silent, 0, 0},
		{"one that does not answer has more", []Reading{owner("x", 3), owner("y", 5).with(silent)}, 0, Silent, 0, 0},
		{"one that does not answer has another segment", []Reading{owner("x", 9), owner("y", 3).with(onlyNewer, silent)}, 0, Silent, 0, 0},
		{"ads wait", []Reading{owner("x", 3).with(pending(4))}, 0, Indexing, 4, 0},
		{"ads wait at a publisher that is down", []Reading{owner("x", 3).with(pending(4), failing)}, 0, Failing, 4, 0},
		{"only the reader has the error", []Reading{owner("x", 3).with(pending(4), failing), owner("y", 3).with(pending(4), follower)},
			0, Failing, 4, 0},
		{"pinned to a frozen indexer, and nothing came since", []Reading{owner("x", 3).with(frozen)}, 0, Stopped, 0, 1},
		{"pinned to a frozen indexer, and more came", []Reading{owner("x", 3).with(frozen, pending(2))}, 0, Waiting, 2, 0},
		{"a holder, and the next owner was not read yet", []Reading{owner("x", 3).with(holder)}, 0, Stopped, 0, 1},
		{"a holder, and another goes on", []Reading{owner("x", 3).with(holder), owner("y", 3).with(onlyNewer)}, 0, Indexed, 0, 1},
		{"frozen, and another begins to go on", []Reading{owner("x", 3).with(frozen, pending(2)), owner("y", 3).with(onlyNewer, pending(1))},
			0, Indexing, 1, 0},
		{"the owner has nothing new, and does not answer", []Reading{owner("x", 3).with(holder), owner("y", 3).with(silent)}, 0, Stopped, 0, 1},
		{"the beginning is on an indexer that does not answer", []Reading{owner("x", 3).with(holder, silent), owner("y", 3).with(onlyNewer)},
			0, Silent, 0, 0},
		{"the beginning is nowhere", []Reading{owner("y", 3).with(onlyNewer)}, 0, Indexing, 0, 0},
		{"the beginning may be where it was not read", []Reading{owner("y", 3).with(onlyNewer)}, 1, Unknown, 0, 0},
		{"an owner without an advertisement", []Reading{owner("x", 0)}, 0, Unfetched, 0, 0},
		{"an owner without one beside indexers not read", []Reading{owner("x", 0)}, 1, Unfetched, 0, 0},
		{"no indexer was read", nil, 2, Unknown, 0, 0},
		{"announced, and no indexer takes it", nil, 0, Waiting, 0, 0},

		{"no log, and no progress", []Reading{unlogged("x", 0).with(plain, func(r *Reading) { r.Unsure = true })}, 0, Unknown, 0, 0},
		{"no log, and all ads", []Reading{unlogged("x", 3).with(plain)}, 0, Indexed, 0, 1},
		{"no log, and ads wait", []Reading{unlogged("x", 3).with(pending(4))}, 0, Indexing, 4, 0},
		{"no log, and a first sync", []Reading{unlogged("x", 0).with(pending(4))}, 0, Indexing, 4, 0},
		{"no log, and no answer", []Reading{unlogged("x", 3).with(silent)}, 0, Silent, 0, 0},
		{"no log, and frozen", []Reading{unlogged("x", 3).with(frozen)}, 0, Stopped, 0, 1},
		{"no log, frozen, and more came", []Reading{unlogged("x", 3).with(leftOut(8))}, 0, Waiting, 8, 0},
		{"no log, and one replica is behind", []Reading{unlogged("x", 3), unlogged("y", 1).with(pending(2))}, 0, Indexed, 0, 1},
		{"a handoff", []Reading{unlogged("x", 3).with(leftOut(2)), unlogged("y", 5).with(after("x"))}, 0, Indexed, 0, 1},
		{"a handoff from one that does not answer", []Reading{unlogged("x", 3).with(leftOut(2), silent), unlogged("y", 5).with(after("x"))},
			0, Silent, 0, 0},
		{"a handoff from one that was not read", []Reading{unlogged("y", 5).with(after("x"))}, 1, Unknown, 0, 0},
		{"a handoff from a log", []Reading{owner("x", 3).with(frozen, pending(2)), unlogged("y", 5).with(after("x"))}, 0, Indexed, 0, 1},
		{"a handoff to a log", []Reading{unlogged("x", 3).with(leftOut(2)), owner("y", 2).with(after("x"))}, 0, Indexed, 0, 1},
		{"a handoff to a log from one that does not answer", []Reading{unlogged("x", 3).with(frozen, silent), owner("y", 2).with(after("x"))},
			0, Silent, 0, 0},
	} {
		j := Publisher(c.readings, c.unread)
		if j.State != c.want || j.Missing != c.missing || j.Whole != c.whole {
			t.Errorf("%s: %+v, want %s with %d missing and %d whole", c.name, j, c.want, c.missing, c.whole)
		}
	}
}

// TestRemoteReadingsAreBounded checks the limit on the number of readings, and that huge counts do not overflow.
func TestRemoteReadingsAreBounded(t *testing.T) {
	if Readable(make([]Reading, maxReadings+1)) || !Readable([]Reading{owner("x", 1), owner("y", 1)}) {
		t.Error("the bound does not hold")
	}
	huge := unlogged("x", 1).with(pending(math.MaxInt), leftOut(1))
	if j := Publisher([]Reading{huge}, 0); j.Missing <= 0 {
		t.Errorf("%d advertisements are missing", j.Missing)
	}
}

// TestProviderRecordPrefersActiveIndexer checks that the provider record of an active indexer wins over that of a frozen one,
// which processed the same ad later but skipped its content.
func TestProviderRecordPrefersActiveIndexer(t *testing.T) {
	now := time.Now()
	ad := cid.MustParse("baguqeera2ocl5mgh7zoitqrmfykahhhsgsgl7o53oluagt7ffqvaxxrazjiq")
	follows := find.ProviderInfo{LastAdvertisement: ad, LastAdvertisementTime: now}
	frozen := find.ProviderInfo{LastAdvertisement: ad, LastAdvertisementTime: now.Add(time.Second), FrozenAtTime: now}
	empty := find.ProviderInfo{}
	if Newer(&follows, &frozen) <= 0 || Newer(&frozen, &follows) >= 0 || Newer(&frozen, &empty) <= 0 || Newer(&follows, &follows) != 0 {
		t.Error("the order is wrong")
	}
}
