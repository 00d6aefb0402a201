// Package trackertest builds the reports of indexers from a short notation. It is for tests only.
package trackertest

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/content/segment"
)

// Frozen returns the report of a frozen indexer. Each space-separated word describes one publisher, with a letter for each segment:
//
//	p:x5       an owner of p, whose log has 5 items in the segment x, all of which it stores
//	p:x0/5,y3  an owner that stores none of the 5 items of x, and the 3 items of y
//	p:x5+2     an owner that has also applied 2 later entries, which are not items
//	p~x5       a holder that stores the first 5 items of x
func Frozen(indexer, words string) admin.Coverage {
	c := admin.Coverage{ID: peer.ID(indexer), Frozen: true}
	for word := range strings.FieldsSeq(words) {
		c.Publishers = append(c.Publishers, Publisher(word))
	}
	return c
}

var segmentSyntax = regexp.MustCompile(`^([a-z])(\d+)(?:/(\d+))?(?:\+(\d+))?$`)

// Publisher returns the entry for one word of Frozen. It panics if the word is malformed.
func Publisher(word string) admin.CoveredPublisher {
	i := strings.IndexAny(word, ":~")
	p := admin.CoveredPublisher{Publisher: peer.ID(word[:i]), Role: admin.RoleHolder, Log: new(admin.Log)}
	if word[i] == ':' {
		p.Role, p.Log.Role = admin.RoleOwner, segment.Owner
	}
	p.Log.Segments = make(segment.Holdings)
	for text := range strings.SplitSeq(word[i+1:], ",") {
		parts := segmentSyntax.FindStringSubmatch(text)
		stored := number(parts[2])
		live := max(stored, number(parts[3]))
		h := segment.Holding{Applied: live + number(parts[4]), Have: stored, Needs: stored, Items: stored}
		if p.Role == admin.RoleOwner {
			h.Live, h.LiveItems = live, live
		}
		p.Log.Segments[Segment(parts[1][0])] = h
	}
	return p
}

// Segment returns the ID of the segment that a letter stands for.
func Segment(letter byte) segment.ID { return segment.ID{Born: segment.Time(letter)} }

// number converts digits, and returns 0 if there are none.
func number(digits string) uint32 {
	n, _ := strconv.ParseUint(digits, 10, 32)
	return uint32(n)
}

// Replica is like Frozen, for an indexer that is not frozen and belongs to a pool with two replicas.
func Replica(indexer, words string) admin.Coverage {
	c := Frozen(indexer, words)
	c.Frozen, c.Replicas = false, 2
	return c
}
