package judge

import (
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/replicas/branch"
)

// owner returns the Reading (status report) of an indexer that owns the publisher, and has the complete chain up to the given height.
func owner(id peer.ID, height uint64) Reading {
	return Reading{Indexer: id, PublisherRole: admin.PublisherRole{
		Role: admin.RoleOwner, Ranges: []admin.Range{{}}, Mark: mark(height), Height: height,
	}}
}

func mark(height uint64) string { return strings.Repeat("|", int(height)) }

// with returns a copy of r, modified by the function change.
func (r Reading) with(change func(*Reading)) Reading {
	change(&r)
	return r
}

func silent(r *Reading)  { r.Silent = true }
func awaited(r *Reading) { r.Awaited = true }
func failing(r *Reading) { r.LastError = "refused" }

// frozen returns a change that freezes the indexer at its current height. The argument is the number of later ads that it skips.
func frozen(more uint64) func(*Reading) {
	return func(r *Reading) {
		r.Frozen, r.Ranges = true, []admin.Range{{To: r.Mark}}
		if more > 0 {
			r.LeftOut, r.Passed, r.PassedHeight = int(more), mark(r.Height+more), r.Height+more
		}
	}
}

// offChain returns a change that gives the indexer content that the publisher no longer serves. The arguments name the parts of that
// content (see OffChainParts). Without arguments, the content is unidentified.
func offChain(parts ...string) func(*Reading) {
	return func(r *Reading) { r.OffChain, r.OffChainParts = true, parts }
}

func pending(n int) func(*Reading) { return func(r *Reading) { r.Pending = n } }

// from makes the indexer's range start after the ad at height.
func from(height uint64) func(*Reading) {
	return func(r *Reading) { r.Ranges = []admin.Range{{From: mark(height)}} }
}

func holder(r *Reading) { r.Role, r.Ranges = admin.RoleHolder, []admin.Range{{To: r.Mark}} }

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
		{"a new head is announced, and cannot be fetched", []Reading{owner("x", 3).with(failing).with(awaited)}, 0, Unreached, 1, 1},
		{"another owner knows the announced head", []Reading{owner("x", 3).with(failing).with(awaited), owner("y", 3).with(failing)}, 0, Unreached, 0, 2},
		{"two copies", []Reading{owner("x", 3), owner("y", 3)}, 0, Indexed, 0, 2},
		{"the second copy is behind", []Reading{owner("x", 3), owner("y", 1).with(pending(2))}, 0, Indexed, 0, 1},
		{"a second copy does not answer", []Reading{owner("x", 3), owner("y", 3).with(silent)}, 0, Indexed, 0, 1},
		{"the only copy does not answer", []Reading{owner("x", 3).with(silent)}, 0, Silent, 3, 0},
		{"only one that does not answer has what the publisher no longer serves", []Reading{owner("x", 3), owner("y", 3).with(silent).with(offChain())}, 0, Silent, 0, 1},
		{"one that answers has it too", []Reading{owner("x", 3).with(offChain("a", "b", "")), owner("y", 3).with(silent).with(offChain("b"))}, 0, Indexed, 0, 1},
		{"one that answers has other such content", []Reading{owner("x", 3).with(offChain("a")), owner("y", 3).with(silent).with(offChain("a", "b"))}, 0, Unknown, 0, 1},
		{"one that answers has such content, and does not say which", []Reading{owner("x", 3).with(offChain()), owner("y", 3).with(silent).with(offChain("b"))}, 0, Unknown, 0, 1},
		{"nobody says which", []Reading{owner("x", 3).with(offChain()), owner("y", 3).with(silent).with(offChain())}, 0, Unknown, 0, 1},
		{"one part has no name", []Reading{owner("x", 3).with(offChain("a", "")), owner("y", 3).with(silent).with(offChain("a", ""))}, 0, Unknown, 0, 1},
		{"one that does not answer knows more", []Reading{owner("x", 3), owner("y", 5).with(silent)}, 0, Silent, 2, 0},
		{"ads wait", []Reading{owner("x", 3).with(pending(4))}, 0, Indexing, 4, 0},
		{"ads wait at a publisher that is down", []Reading{owner("x", 3).with(pending(4)).with(failing)}, 0, Failing, 4, 0},
		{"bound to a frozen indexer, and nothing came since", []Reading{owner("x", 3).with(frozen(0))}, 0, Stopped, 0, 1},
		{"bound to a frozen indexer, and more came", []Reading{owner("x", 3).with(frozen(2))}, 0, Waiting, 2, 0},
		{"frozen with an ad above its mark, which the other lacks", []Reading{owner("x", 3).with(frozen(0)).with(silent).with(func(r *Reading) { r.Top = 5 }), owner("y", 3)}, 0, Silent, 2, 0},
		{"frozen with an ad above its mark, and nothing left out", []Reading{owner("x", 3).with(frozen(0)).with(func(r *Reading) { r.Top = 5 })}, 0, Stopped, 0, 1},
		{"closed, and the next owner was not read yet", []Reading{owner("x", 3).with(holder)}, 0, Stopped, 0, 1},
		{"closed, more came, and there is no next owner", []Reading{owner("x", 5).with(holder).with(func(r *Reading) { r.Ranges[0].To = mark(3) })}, 0, Waiting, 0, 0},
		{"one that does not answer has another branch", []Reading{owner("x", 3).with(silent), owner("y", 5).with(func(r *Reading) { r.Known = branch.Known{} })}, 0, Silent, 0, 1},
		{"frozen, and another goes on", []Reading{owner("x", 3).with(holder), owner("y", 5).with(from(3))}, 0, Indexed, 0, 1},
		{"frozen, and another begins to go on", []Reading{owner("x", 3).with(frozen(2)), owner("y", 3).with(from(3)).with(pending(2))}, 0, Indexing, 2, 0},
		{"another went on, found nothing new, and does not answer", []Reading{owner("x", 3).with(holder), owner("y", 3).with(from(3)).with(silent)}, 0, Stopped, 0, 1},
		{"one that does not answer took what a holder has only passed", []Reading{owner("x", 5).with(holder).with(func(r *Reading) { r.Ranges[0].To = mark(3) }),
			owner("y", 5).with(from(3)).with(silent), owner("z", 5).with(from(5))}, 0, Silent, 0, 0},
		{"the beginning is on an indexer that does not answer", []Reading{owner("x", 3).with(holder).with(silent), owner("y", 5).with(from(3))}, 0, Silent, 0, 0},
		{"the beginning is nowhere", []Reading{owner("y", 5).with(from(3))}, 0, Indexing, 0, 0},
		{"an owner without an advertisement", []Reading{owner("x", 0)}, 0, Unfetched, 0, 0},
		{"an owner without one beside indexers not read", []Reading{owner("x", 0)}, 1, Unfetched, 0, 0},
		{"the beginning may be where it was not read", []Reading{owner("y", 5).with(from(3))}, 1, Unknown, 0, 0},
		{"no indexer was read", nil, 2, Unknown, 0, 0},
		{"announced, and no indexer takes it", nil, 0, Waiting, 0, 0},
		{"an indexer that does not tell its progress", []Reading{{Indexer: "x", Plain: true, PublisherRole: admin.PublisherRole{Role: admin.RoleOwner, Unsure: true}}}, 0, Unknown, 0, 0},
		{"an indexer without ranges that has all", []Reading{{Indexer: "x", Plain: true, PublisherRole: admin.PublisherRole{Role: admin.RoleOwner, Mark: mark(3)}}}, 0, Indexed, 0, 1},
		{"a chain that began anew", []Reading{owner("x", 9).with(frozen(0)).with(func(r *Reading) { r.LeftOut, r.Passed, r.PassedHeight = 3, "new", 12 }),
			owner("y", 4).with(func(r *Reading) { r.Mark = "new" })}, 0, Indexed, 0, 1},
	} {
		j := Publisher(c.readings, c.unread)
		if j.State != c.want || j.Missing != c.missing || j.Whole != c.whole {
			t.Errorf("%s: %+v, want %s with %d missing and %d whole", c.name, j, c.want, c.missing, c.whole)
		}
	}
}

// TestRemoteReadingsAreBounded checks the limit on the number of ranges, and that a huge height does not overflow.
func TestRemoteReadingsAreBounded(t *testing.T) {
	many := owner("x", 1).with(func(r *Reading) { r.Ranges = make([]admin.Range, maxRanges) })
	if Readable([]Reading{many}) || !Readable([]Reading{owner("x", 1), owner("y", 1)}) {
		t.Error("the bound does not hold")
	}
	huge := owner("x", 1).with(pending(1)).with(func(r *Reading) { r.Top = 1 << 63 })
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

func TestFrozenIndexerWaitsOnlyForSkippedAds(t *testing.T) {
	r := owner("a", 10).with(frozen(20))
	r.Top, r.Above, r.LeftOut = 30, 20, 8
	if j := Coverage([]Reading{r}, 0); j.State != Waiting || j.Missing != 8 {
		t.Errorf("got %s with %d missing advertisements, want 8 waiting ones", j.State, j.Missing)
	}
}
