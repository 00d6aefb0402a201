package indexer

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multibase"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

const mainAddr = "/ip4/203.0.113.1/tcp/1"

// builtChain is a chain that a test extends one advertisement at a time.
type builtChain struct {
	*growing
	key, extendedKey crypto.PrivKey
}

func newBuiltChain(t *testing.T) *builtChain {
	c := &builtChain{key: newKey(t), extendedKey: newKey(t)}
	mem := ipnihttp.NewMemory(c.key, "")
	c.growing = &growing{t: t, mem: mem, info: serveChain(t, mem)}
	return c
}

// add completes and signs ad, appends it to the chain, and waits until the nodes have indexed it.
func (c *builtChain) add(ad schema.Advertisement, mh multihash.Multihash, nodes ...*node) {
	c.t.Helper()
	must := func(err error) {
		c.t.Helper()
		if err != nil {
			c.t.Fatal(err)
		}
	}
	chunk, err := (&schema.EntryChunk{Entries: []multihash.Multihash{mh}}).Encode(schema.DagJSON)
	must(err)
	ad.Entries = c.mem.Put(chunk, schema.DagJSON)
	ad.Addresses = []string{mainAddr}
	ad.Metadata = []byte("main")
	ad.PreviousID = cid.Undef
	if len(c.ads) > 0 {
		ad.PreviousID = c.ads[len(c.ads)-1]
	}
	if ad.ExtendedProvider == nil {
		must(ad.Sign(c.key))
	} else {
		must(ad.SignWithExtended(c.key, func(string) (crypto.PrivKey, error) { return c.extendedKey, nil }))
	}
	block, err := ad.Encode(schema.DagJSON)
	must(err)
	c.ads = append(c.ads, c.mem.Put(block, schema.DagJSON))
	c.grow(len(c.ads)-1, nodes...)
}

// peerIDForms returns the spellings of a peer ID, by name.
func peerIDForms(id peer.ID) map[string]string {
	c := peer.ToCid(id)
	return map[string]string{
		"base58":     id.String(),
		"base32 CID": c.String(),
		"base36 CID": c.Encode(multibase.MustNewEncoder(multibase.Base36)),
	}
}

// TestMainProviderIsRecognizedInAnyForm checks that the main provider's entry among the extended providers may omit its
// addresses, regardless of how the ad and the entry spell its peer ID.
func TestMainProviderIsRecognizedInAnyForm(t *testing.T) {
	t.Parallel()
	n, c := startNode(t, nil), newBuiltChain(t)
	id := c.info.ID
	for adForm, provider := range peerIDForms(id) {
		for entryForm, entry := range peerIDForms(id) {
			name := "ad " + adForm + ", entry " + entryForm
			mh := mustSum([]byte(name))
			extended := &schema.ExtendedProvider{Providers: []schema.Provider{{ID: entry, Metadata: []byte("second")}}}
			c.add(schema.Advertisement{Provider: provider, ContextID: []byte(name), ExtendedProvider: extended}, mh, n)
			var got []string
			for _, r := range n.results(mh) {
				for _, addr := range r.Provider.Addrs {
					got = append(got, r.Provider.ID.String()+" "+addr.String()+" "+string(r.Metadata))
				}
			}
			slices.Sort(got)
			want := []string{id.String() + " " + mainAddr + " main", id.String() + " " + mainAddr + " second"}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("%s: results (-want +got):\n%s", name, diff)
			}
		}
	}
	for form, text := range peerIDForms(id) {
		for _, route := range []string{n.find + "/providers/", n.ingest + "/sync/status/"} {
			status, _, body := n.call(http.MethodGet, route+text, "")
			if status != http.StatusOK || !bytes.Contains([]byte(body), []byte(id.String())) {
				t.Errorf("GET %s with a %s: got %d %.200s, want 200 with the peer", route, form, status, body)
			}
		}
	}
}

// TestBinaryContextIDsSurviveAHandoff checks that the new owner applies a context's extended providers to content that is added
// to that context later, even if the context ID is not valid UTF-8.
func TestBinaryContextIDsSurviveAHandoff(t *testing.T) {
	t.Parallel()
	// If these context IDs were encoded as JSON strings, the first two would become equal, and the third would become too long.
	contexts := [][]byte{{0xff, 1}, {0xfe, 1}, bytes.Repeat([]byte{0x80}, schema.MaxContextIDBytes), []byte("text \ufffd")}
	for name, test := range map[string]struct {
		omitted *regexp.Regexp // from the source's list of providers
		kept    [][]byte
	}{
		"from a Signpost indexer":                 {regexp.MustCompile(`^$`), contexts},
		"from an indexer that sends only strings": {regexp.MustCompile(`,"ContextIDBytes":"[^"]*"`), contexts[3:]},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			source, target, c := startNode(t, pooled), startNode(t, pooled), newBuiltChain(t)
			out, err := source.roleClient().Open(t.Context(), []peer.ID{c.info.ID})
			wantDone(t, out, err)
			other, err := peer.IDFromPrivateKey(c.extendedKey)
			if err != nil {
				t.Fatal(err)
			}
			provider := c.info.ID.String()
			for _, id := range contexts {
				extended := &schema.ExtendedProvider{Providers: []schema.Provider{
					{ID: provider},
					{ID: other.String(), Addresses: []string{"/ip4/203.0.113.2/tcp/2"}, Metadata: id},
				}}
				c.add(schema.Advertisement{Provider: provider, ContextID: id, ExtendedProvider: extended}, mustSum(id), source)
			}
			succeed(t, source.ix.Admin().Freeze(t.Context()))
			_, _, providers := source.call(http.MethodGet, source.find+"/providers", "")
			frozen := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", "application/json")
				_, _ = io.WriteString(w, test.omitted.ReplaceAllString(providers, ""))
			}))
			defer frozen.Close()
			succeed(t, target.ix.Admin().Handoff(t.Context(), c.info.ID, admin.Handoff{FrozenID: source.ix.ID(), FrozenURL: frozen.URL}))
			for _, id := range test.kept {
				mh := mustSum(append([]byte("later"), id...))
				c.add(schema.Advertisement{Provider: provider, ContextID: id}, mh, target)
				results := target.results(mh)
				if len(results) != 2 || results[1].Provider.ID != other || !bytes.Equal(results[1].Metadata, id) {
					t.Errorf("context %x: got %v, want the provider and the context's extended provider", id, results)
				}
			}
		})
	}
}
