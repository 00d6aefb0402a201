package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

// victim is an honest publisher whose indexed content must not be affected by an attack.
type victim struct {
	*harness.Chain
	ix      *harness.Indexer
	want    harness.Index
	addrs   []multiaddr.Multiaddr // the provider's addresses, as the indexer lists them
	next    int                   // number of the next honest ad
	removed *schema.Advertisement // the victim's genuine ad that removed the context "removed"
	content *schema.Advertisement // the victim's earlier genuine ad that added that context
	adCID   cid.Cid               // the CID of the ad in the field content
}

func newVictim(t *testing.T, ix *harness.Indexer) *victim {
	t.Helper()
	v := &victim{Chain: harness.NewChain(t, "victim"), ix: ix, want: make(harness.Index)}
	v.honest()
	gone := harness.Multihashes("removed", 20)
	v.adCID = v.Add("removed", gone)
	v.want = v.want.With("", gone)
	v.content = v.adOf(v.adCID)
	v.removed = v.adOf(v.Remove("removed"))
	v.honest()
	v.Announce(ix.Ingest)
	harness.UntilDone(t, ix.Ingest, v.Chain)
	v.addrs = v.listed()
	v.want.MustFind(t, ix.Find, "before the attack")
	return v
}

// honest adds an ad to the victim's chain.
func (v *victim) honest() cid.Cid {
	v.T.Helper()
	name := fmt.Sprintf("honest %d", v.next)
	v.next++
	mhs := harness.Multihashes(name, 50)
	v.want = v.want.With(harness.NewHolding(v.ID, []byte(name), harness.Bitswap), mhs)
	return v.Add(name, mhs)
}

// adOf fetches an ad of the victim's chain, as any third party can.
func (v *victim) adOf(c cid.Cid) *schema.Advertisement {
	return harness.FetchAd(v.T, peer.AddrInfo{ID: v.ID, Addrs: []multiaddr.Multiaddr{v.Addr}}, c)
}

// listed returns the provider's addresses as the indexer lists them.
func (v *victim) listed() []multiaddr.Multiaddr {
	v.T.Helper()
	info := harness.ProviderInfo(v.T, v.ix.Find, v.ID)
	if info == nil {
		v.T.Fatal("the indexer does not list the provider")
	}
	return info.AddrInfo.Addrs
}

// unharmed checks that the victim's indexed content, addresses and publisher are unchanged, and that the victim can still publish.
func (v *victim) unharmed() {
	v.T.Helper()
	v.want.MustFind(v.T, v.ix.Find, "after the attack")
	if diff := cmp.Diff(texts(v.addrs), texts(v.listed())); diff != "" {
		v.T.Errorf("provider addresses have changed:\n%s", diff)
	}
	if info := harness.ProviderInfo(v.T, v.ix.Find, v.ID); info.Publisher == nil || info.Publisher.ID != v.ID {
		v.T.Errorf("publisher of the provider is %v, want %s", info.Publisher, v.ID)
	}
	v.honest()
	v.Announce(v.ix.Ingest)
	harness.UntilDone(v.T, v.ix.Ingest, v.Chain)
	v.want.MustFind(v.T, v.ix.Find, "after the victim's next ad")
	if diff := cmp.Diff(texts(v.addrs), texts(v.listed())); diff != "" {
		v.T.Errorf("provider addresses have changed after the next ad:\n%s", diff)
	}
}

func texts(addrs []multiaddr.Multiaddr) []string {
	var out []string
	for _, a := range addrs {
		out = append(out, a.String())
	}
	return out
}

// untilAsked returns a function that waits until c has received the given number of additional head requests, counted from the
// call to untilAsked.
func untilAsked(c *harness.Chain, more int64) (wait func()) {
	before := c.Heads.Load()
	return func() {
		c.T.Helper()
		harness.Eventually(c.T, "the indexer looks at the head", func() error {
			if got := c.Heads.Load() - before; got < more {
				return fmt.Errorf("asked %d times, want %d", got, more)
			}
			return nil
		})
	}
}

// TestThirdPartyChangesNothing checks that an attacker cannot change another publisher's data, whatever it announces or claims in
// its own chain. Each case performs an attack, and returns once the indexer has processed it.
func TestThirdPartyChangesNothing(t *testing.T) {
	t.Parallel()
	cases := []struct {
		name   string
		attack func(t *testing.T, v *victim, attacker *harness.Chain)
	}{
		{"announce of an ad that is not in the chain", func(t *testing.T, v *victim, _ *harness.Chain) {
			wait := untilAsked(v.Chain, 1)
			a := v.Announced()
			a.Head = schema.LinkOf(schema.DagJSON, []byte("no such ad"))
			harness.Send(t, v.ix.Ingest, a)
			wait()
		}},
		{"announce of an attacker's ad under the victim's name", func(t *testing.T, v *victim, attacker *harness.Chain) {
			attacker.PushRaw(forgedRemoval(v, attacker))
			wait := untilAsked(v.Chain, 1)
			a := v.Announced()
			a.Head = attacker.Head
			harness.Send(t, v.ix.Ingest, a)
			wait()
		}},
		{"address that serves a head of another key", func(t *testing.T, v *victim, attacker *harness.Chain) {
			attacker.PushRaw(forgedRemoval(v, attacker))
			wait := untilAsked(attacker, 1)
			harness.Send(t, v.ix.Ingest, message.Announce{
				Head: attacker.Head, Publisher: peer.AddrInfo{ID: v.ID, Addrs: []multiaddr.Multiaddr{attacker.Addr}},
			})
			wait()
		}},
		{"address that serves a head with the victim's key and no signature of it", func(t *testing.T, v *victim, attacker *harness.Chain) {
			attacker.PushRaw(forgedRemoval(v, attacker))
			head, err := schema.SignHead(attacker.Head, gossip.DefaultTopic, attacker.Key)
			if err != nil {
				t.Fatal(err)
			}
			genuine, err := v.Mem.Head(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			head.Pubkey = genuine.Pubkey
			addr := attacker.Serve(ipnihttp.NewHandler(impostor{attacker.Mem, head}))
			wait := untilAsked(attacker, 1)
			harness.Send(t, v.ix.Ingest, message.Announce{
				Head: attacker.Head, Publisher: peer.AddrInfo{ID: v.ID, Addrs: []multiaddr.Multiaddr{addr}},
			})
			wait()
		}},
		{"ad that names the victim, signed by the attacker", func(t *testing.T, v *victim, attacker *harness.Chain) {
			chainRejects(attacker, v.ix, attacker.PushRaw(signed(attacker, forgedRemoval(v, attacker))))
		}},
		{"content and addresses for the victim, signed by the attacker", func(t *testing.T, v *victim, attacker *harness.Chain) {
			ad := attacker.Ad("honest 0", attacker.Entries(harness.Multihashes("forged", 10), 10)[0])
			ad.Provider, ad.Addresses = v.ID.String(), []string{"/ip4/198.51.100.9/tcp/9/http"}
			v.want = v.want.With("", harness.Multihashes("forged", 10))
			chainRejects(attacker, v.ix, attacker.PushRaw(signed(attacker, ad)))
		}},
		{"unsigned removal", func(t *testing.T, v *victim, attacker *harness.Chain) {
			chainRejects(attacker, v.ix, attacker.PushRaw(forgedRemoval(v, attacker)))
		}},
		{"removal with the victim's signature of another ad", func(t *testing.T, v *victim, attacker *harness.Chain) {
			ad := forgedRemoval(v, attacker)
			ad.Signature = v.content.Signature
			chainRejects(attacker, v.ix, attacker.PushRaw(ad))
		}},
		{"genuine removal with another context ID", func(t *testing.T, v *victim, attacker *harness.Chain) {
			// The signature does not cover the context ID, so this ad passes verification.
			ad := *v.removed
			ad.ContextID = []byte("honest 0")
			mirrorChain(attacker, v, ad)
		}},
		{"genuine content with an extended provider", func(t *testing.T, v *victim, attacker *harness.Chain) {
			// The signature does not cover extended providers either.
			mirrorChain(attacker, v, withExtended(*v.adOf(v.Head), attacker))
		}},
		{"replay of content that was removed later", func(t *testing.T, v *victim, attacker *harness.Chain) {
			copyOf(attacker, v)
			attacker.SetHead(v.adCID)
			addDeals(attacker, v.ix, v.adCID)
		}},
		{"replay of an old head at another address", func(t *testing.T, v *victim, attacker *harness.Chain) {
			old := ipnihttp.NewMemory(v.Key, gossip.DefaultTopic)
			if err := old.SetHead(v.adCID); err != nil {
				t.Fatal(err)
			}
			addr := attacker.Serve(ipnihttp.NewHandler(old))
			wait := untilAsked(attacker, 1)
			harness.Send(t, v.ix.Ingest, message.Announce{
				Head:      schema.LinkOf(schema.DagJSON, []byte("not yet known")),
				Publisher: peer.AddrInfo{ID: v.ID, Addrs: []multiaddr.Multiaddr{addr}},
			})
			wait()
		}},
		{"announce of the victim's next ad as the attacker's, who stalls", func(t *testing.T, v *victim, attacker *harness.Chain) {
			attacker.Await(announceStalled(v, attacker, attacker.ID))
			v.Announce(v.ix.Ingest)
			harness.UntilDone(t, v.ix.Ingest, v.Chain)
		}},
		{"announce of the victim's next ad at the attacker's address, who stalls", func(t *testing.T, v *victim, attacker *harness.Chain) {
			announceStalled(v, attacker, v.ID) // do not wait: the indexer may never contact the attacker
			v.Announce(v.ix.Ingest)
			harness.UntilDone(t, v.ix.Ingest, v.Chain)
		}},
		{"announce of a newcomer's first ad at the attacker's address, who stalls", func(t *testing.T, v *victim, attacker *harness.Chain) {
			n := harness.NewChain(t, "newcomer")
			n.Add("first", harness.Multihashes("first", 5))
			reached := attacker.Gate.Close("head")
			a := n.Announced()
			a.Publisher.Addrs = []multiaddr.Multiaddr{attacker.Addr}
			harness.Send(t, v.ix.Ingest, a)
			attacker.Await(reached)
			n.Announce(v.ix.Ingest)
			harness.UntilDone(t, v.ix.Ingest, n)
		}},
	}
	dir := harness.WorkDir(t)
	for n, tc := range cases {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			v := newVictim(t, harness.StartIndexer(t, dir, fmt.Sprintf("indexer-%d", n)))
			tc.attack(t, v, harness.NewChain(t, "attacker"))
			v.unharmed()
		})
	}
}

// announceStalled creates the victim's next ad and announces it before the victim does, with the given publisher ID and the address of
// the attacker's chain c. Requests for c's head then stall. The returned channel is closed when the first one arrives.
func announceStalled(v *victim, c *harness.Chain, publisher peer.ID) (reached <-chan struct{}) {
	v.T.Helper()
	v.honest()
	reached = c.Gate.Close("head")
	harness.Send(v.T, v.ix.Ingest, message.Announce{
		Head: v.Head, Publisher: peer.AddrInfo{ID: publisher, Addrs: []multiaddr.Multiaddr{c.Addr}},
	})
	return reached
}

// forgedRemoval returns an unsigned removal of the victim's first context.
func forgedRemoval(v *victim, attacker *harness.Chain) schema.Advertisement {
	ad := attacker.Ad("honest 0", schema.NoEntries)
	ad.Provider, ad.IsRm, ad.Metadata = v.ID.String(), true, nil
	return ad
}

// signed links the ad to c's head and signs it with c's key, regardless of the provider that it names.
func signed(c *harness.Chain, ad schema.Advertisement) schema.Advertisement {
	c.T.Helper()
	ad.PreviousID = c.Head
	if err := ad.Sign(c.Key); err != nil {
		c.T.Fatal(err)
	}
	return ad
}

// chainRejects checks that the indexer rejects the ad whose CID is given in bad, which must already be in c's chain. It first appends a
// valid ad, announces it, and waits until that ad is indexed.
func chainRejects(c *harness.Chain, ix *harness.Indexer, bad cid.Cid) {
	c.T.Helper()
	good := c.Add("the attacker's own", harness.Multihashes("own", 5))
	c.Announce(ix.Ingest)
	harness.UntilIndexed(c.T, ix.Ingest, good)
	isRejected(c.T, ix, bad)
}

func isRejected(t testing.TB, ix *harness.Indexer, bad cid.Cid) {
	t.Helper()
	st, err := harness.GetAdStatus(ix.Ingest, bad)
	if err != nil {
		t.Fatal(err)
	}
	if st.Indexed || st.Verdict != "rejected" || st.Reason == "" {
		t.Errorf("status of bad ad %s: %+v, want it rejected with a reason", bad, st)
	}
}

// copyOf copies all blocks of v's chain to c, which anyone can do because they are public.
func copyOf(c *harness.Chain, v *victim) {
	c.T.Helper()
	for at := v.Head; at.Defined(); {
		ad := v.adOf(at)
		copyBlock(c, v, at)
		for link := ad.Entries; link.Defined() && link != schema.NoEntries; {
			block := copyBlock(c, v, link)
			chunk, err := schema.DecodeEntryChunk(link, block)
			if err != nil {
				c.T.Fatal(err)
			}
			link = chunk.Next
		}
		at = ad.PreviousID
	}
}

func copyBlock(c *harness.Chain, v *victim, link cid.Cid) []byte {
	c.T.Helper()
	block, err := v.Mem.Block(c.T.Context(), link)
	if err != nil {
		c.T.Fatal(err)
	}
	c.Mem.PutCID(link, block)
	return block
}

// mirrorChain makes c serve a copy of the victim's chain with ad as its head, and waits until the indexer has synced it. The ad carries
// the victim's signature.
func mirrorChain(c *harness.Chain, v *victim, ad schema.Advertisement) {
	c.T.Helper()
	copyOf(c, v)
	addDeals(c, v.ix, c.PushRaw(ad))
}

// addDeals announces c's head, and waits until the indexer has finished the sync. It then logs the status of ad, the CID of that head.
func addDeals(c *harness.Chain, ix *harness.Indexer, ad cid.Cid) {
	c.T.Helper()
	before := c.Heads.Load()
	c.Announce(ix.Ingest)
	harness.Eventually(c.T, "the attacker's chain is dealt with", func() error {
		if c.Heads.Load() == before {
			return errors.New("not looked at")
		}
		return harness.SyncEnded(ix, c.ID)
	})
	st, err := harness.GetAdStatus(ix.Ingest, ad)
	if err != nil {
		c.T.Fatal(err)
	}
	c.T.Logf("the indexer about the attacker's ad: %+v", st)
}

// withExtended returns the ad with c added as an extended provider. The specification also requires an entry for the ad's own
// provider, so withExtended adds one, although it cannot sign that entry validly.
func withExtended(ad schema.Advertisement, c *harness.Chain) schema.Advertisement {
	ad.ExtendedProvider = &schema.ExtendedProvider{Providers: []schema.Provider{
		{ID: ad.Provider, Addresses: ad.Addresses, Signature: ad.Signature},
		{ID: c.ID.String(), Addresses: []string{"/ip4/198.51.100.9/tcp/9/http"}, Signature: ad.Signature},
	}}
	return ad
}

// impostor serves a chain whose head names a different key from the one that signed it.
type impostor struct {
	*ipnihttp.Memory
	head *schema.SignedHead
}

func (i impostor) Head(context.Context) (*schema.SignedHead, error) { return i.head, nil }

// TestBadAdsAreRejectedAndChainContinues checks that invalid ads in a publisher's own chain are rejected with a reason, and that
// the other ads are not affected.
func TestBadAdsAreRejectedAndChainContinues(t *testing.T) {
	t.Parallel()
	ix := harness.StartIndexer(t, harness.WorkDir(t), "indexer")
	c := harness.NewChain(t, "careless")
	want, bad := make(harness.Index), make(map[string]cid.Cid)
	good := func(name string) {
		mhs := harness.Multihashes(name, 20)
		want = want.With(harness.NewHolding(c.ID, []byte(name), harness.Bitswap), mhs)
		c.Add(name, mhs)
	}
	spoiled := func(name string, spoil func(ad *schema.Advertisement)) {
		mhs := harness.Multihashes(name, 20)
		want = want.With("", mhs)
		ad := signed(c, c.Ad(name, c.Entries(mhs, 20)[0]))
		spoil(&ad)
		bad[name] = c.PushRaw(ad)
	}
	good("first")
	spoiled("unsigned", func(ad *schema.Advertisement) { ad.Signature = nil })
	spoiled("signature cut short", func(ad *schema.Advertisement) { ad.Signature = ad.Signature[:len(ad.Signature)-1] })
	good("second")
	spoiled("metadata changed after signing", func(ad *schema.Advertisement) { ad.Metadata = slices.Concat(harness.Bitswap, []byte{0}) })
	spoiled("another's signature", func(ad *schema.Advertisement) {
		if err := ad.Sign(harness.KeyOf(t, "another")); err != nil {
			t.Fatal(err)
		}
	})
	spoiled("entries that are not there", func(ad *schema.Advertisement) {
		ad.Entries = schema.LinkOf(schema.DagJSON, []byte("nowhere"))
		*ad = signed(c, *ad)
	})
	spoiled("entries that are an ad", func(ad *schema.Advertisement) {
		ad.Entries = c.Head
		*ad = signed(c, *ad)
	})
	good("third")
	c.Announce(ix.Ingest)
	harness.UntilIndexed(t, ix.Ingest, c.Head)
	for _, ad := range bad {
		harness.UntilJudged(t, ix.Ingest, ad)
	}
	for name, ad := range bad {
		st, err := harness.GetAdStatus(ix.Ingest, ad)
		if err != nil {
			t.Fatal(err)
		}
		verdict := "rejected"
		if name == "entries that are not there" {
			verdict = "pending" // an ad with missing entries is rejected only after 6 hours
		}
		if st.Indexed || st.Verdict != verdict || st.Reason == "" {
			t.Errorf("%s: %+v, want it %s with a reason", name, st, verdict)
		}
	}
	want.MustFind(t, ix.Find, "with bad ads in the chain")
}
