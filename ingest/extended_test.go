package ingest

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/ingest/schema"
)

func TestExtendedProvidersThatDoNotApplyAreIgnored(t *testing.T) {
	c := newTestChain(t)
	extended := func(ad schema.Advertisement, override bool, addr string) {
		ad.PreviousID, ad.Provider = c.head, c.id().String()
		ad.ExtendedProvider = &schema.ExtendedProvider{
			Override: override, Providers: []schema.Provider{{ID: ad.Provider, Addresses: []string{addr}}},
		}
		if err := ad.SignWithExtended(c.key, nil); err != nil {
			t.Fatal(err)
		}
		c.raw(&ad)
	}
	const kept = "/ip4/203.0.113.1/tcp/1"
	extended(schema.Advertisement{Entries: schema.NoEntries}, false, kept)
	added, removed := testMultihashes(t, "added", 3), testMultihashes(t, "removed", 3)
	extended(schema.Advertisement{Entries: c.entries(added, 3), Metadata: bitswap}, true, "/ip4/203.0.113.2/tcp/2")
	c.put("removed", removed)
	removal := schema.Advertisement{
		PreviousID: c.head, Provider: c.id().String(), ContextID: []byte("removed"), Entries: schema.NoEntries, IsRm: true,
	}
	if err := removal.Sign(c.key); err != nil {
		t.Fatal(err)
	}
	removal.ExtendedProvider = &schema.ExtendedProvider{Providers: []schema.Provider{{ID: removal.Provider}}}
	c.raw(&removal)

	n := openNode(t, vfs.NewMem(), c)
	n.sync(c)
	n.wantFound(added, "")
	n.wantGone(removed)
	p, _, err := n.store.Provider(c.id())
	if err != nil || p.Extended == nil || p.Extended.Providers[0].Addrs[0] != kept || len(p.Contextual) > 0 {
		t.Errorf("got the extended providers %+v and %+v (error %v), want only %s", p.Extended, p.Contextual, err, kept)
	}
}
