package rangetest

import (
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/load"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestCopiedSpanPassesNoRemovedContentOn copies a span from a store that also has some of its ads, and has not read their removal.
func TestCopiedSpanPassesNoRemovedContentOn(t *testing.T) {
	c := newChain(1)
	newOwner := func(name string) member {
		m := member{t: t, name: name, s: openStore(t), c: c}
		m.must(roles.On(m.s).Open([]peer.ID{c.id}, storetest.Time)...)
		return m
	}
	current, behind := newOwner("current"), newOwner("behind")
	c.publish(ad{context: 1})
	c.publish(ad{prev: 1, context: 2})
	behind.catchUp()
	c.publish(ad{prev: 2, context: 2, isRemoval: true})
	c.publish(ad{prev: 3, context: 4})
	current.catchUp()
	behind.read(1)

	top, stops := c.cids[4], []cid.Cid{c.cids[1]}
	fill := func(target, source member) {
		target.must(load.On(target.s).RequestFill(c.id, exchange.FillRequest{Top: top, Height: 4, Stops: stops}))
		part, ok, err := load.On(source.s).SectionTo(c.id, top, target.known().Progress.Mark.Ad, stops)
		if !ok {
			t.Fatalf("%s does not offer the range: %v", source.name, err)
		}
		target.copyFrom(source, top, part)
	}
	fill(behind, current)
	fill(current, behind)
	current.catchUp()
	current.check()
}
