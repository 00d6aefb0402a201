package records_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// fromAnyAd is a comparison option that ignores which ad an extended provider set came from.
var fromAnyAd = cmpopts.IgnoreFields(rows.ExtendedSet{}, "Publisher", "Pos")

func TestRegistryReflectsNewestAds(t *testing.T) {
	fs := vfs.NewMem()
	s := storetest.Open(t, fs)
	c := storetest.NewChain("pub", "prov")
	ads := []storetest.Ad{c.Next("a", "m0"), c.Next("b", "m1"), c.Next("", ""), c.Next("a", "m3")}
	effects := []storetest.Effect{
		storetest.Content.At("/dns/old").Extending(storetest.Extended("x0")),
		storetest.Content.Extending(storetest.Extended("x1")),
		storetest.Address.At("/dns/new").Extending(storetest.Extended("chain")),
		storetest.Metadata,
	}
	start := time.Now().Truncate(time.Second)
	for i, ad := range slices.Backward(ads) {
		storetest.Write(t, s, ad, effects[i])
	}
	storetest.Must(t, s.Chains.SetPublisherAddrs("pub", []string{"/dns/pub"}))
	storetest.Must(t, s.Chains.SetError("pub", "no answer", storetest.Time.Add(5)))
	want := records.Provider{
		ID: "prov", Addrs: []string{"/dns/new"}, LastAd: ads[3].CID,
		Publisher: "pub", PublisherAddrs: []string{"/dns/pub"},
		Extended:   storetest.Extended("chain"),
		Contextual: []records.ContextualSet{{ContextID: []byte("a"), ExtendedSet: *storetest.Extended("x0")}, {ContextID: []byte("b"), ExtendedSet: *storetest.Extended("x1")}},
		LastError:  "no answer", LastErrorTime: storetest.Time.Add(5),
	}
	check := func(s *open.Layers) {
		t.Helper()
		got, ok, err := records.On(s.State).Provider("prov")
		if err != nil || !ok {
			t.Fatal(ok, err)
		}
		if got.LastAdTime.Before(start) {
			t.Errorf("got the time %v for the last ad, want the time at which it was read", got.LastAdTime)
		}
		want.LastAdTime = got.LastAdTime
		same := cmp.Comparer(func(a, b cid.Cid) bool { return a == b })
		if diff := cmp.Diff(want, got, same); diff != "" {
			t.Errorf("provider (-want +got):\n%s", diff)
		}
		all, err := records.On(s.State).Providers()
		if diff := cmp.Diff([]records.Provider{want}, all, same); diff != "" || err != nil {
			t.Errorf("providers %v (-want +got):\n%s", err, diff)
		}
		chain, ctx, err := records.On(s.State).Extended("prov", []byte("b"))
		if err != nil || !cmp.Equal(chain, want.Extended, fromAnyAd) || !cmp.Equal(*ctx, want.Contextual[1].ExtendedSet, fromAnyAd) ||
			chain.Pos == ctx.Pos || chain.Publisher != ctx.Publisher {
			t.Errorf("extended %v %v %v", chain, ctx, err)
		}
	}
	check(s)
	storetest.Must(t, s.Close())
	s = storetest.Open(t, fs)
	check(s)

	storetest.Write(t, s, c.Next("a", ""), storetest.Removal)
	storetest.Write(t, s, c.Next("", ""), storetest.Address.Extending(&rows.ExtendedSet{}))
	p, _, err := records.On(s.State).Provider("prov")
	if err != nil || p.Extended != nil || len(p.Contextual) != 1 || string(p.Contextual[0].ContextID) != "b" {
		t.Errorf("after removals: %+v, %v", p, err)
	}
	storetest.Must(t, s.Chains.SetError("pub", "", storetest.Time))
	if p, _, _ := records.On(s.State).Provider("prov"); p.LastError != "" || !p.LastErrorTime.IsZero() {
		t.Errorf("error is still %q", p.LastError)
	}
	if _, ok, err := records.On(s.State).Provider("nobody"); ok || err != nil {
		t.Error(ok, err)
	}
}

func TestRegisterProviderKeepsNewerData(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	given := records.Provider{ID: "prov", Addrs: []string{"/dns/given"}, LastAd: storetest.CID(1), LastAdTime: storetest.Time, Publisher: "pub",
		PublisherAddrs: []string{"/dns/pub"}, Extended: storetest.Extended("x"), FrozenAt: storetest.CID(1), LastError: "theirs"}
	storetest.Must(t, records.On(s.State).RegisterProvider(given))
	p, _, err := records.On(s.State).Provider("prov")
	if err != nil || !slices.Equal(p.Addrs, given.Addrs) || p.LastAd != given.LastAd || !slices.Equal(p.PublisherAddrs, given.PublisherAddrs) ||
		p.Extended == nil || p.FrozenAt.Defined() || p.LastError != "" {
		t.Errorf("registered as %+v, %v", p, err)
	}
	ad := c.Next("a", "m")
	storetest.Write(t, s, ad, storetest.Content.At("/dns/own").Extending(storetest.Extended("y")))
	storetest.Must(t, records.On(s.State).RegisterProvider(given))
	if p, _, _ := records.On(s.State).Provider("prov"); p.LastAd != ad.CID || p.Addrs[0] != "/dns/own" {
		t.Errorf("an older registration won: %+v", p)
	}
}

func TestPublisherAddrs(t *testing.T) {
	fs := vfs.NewMem()
	s := storetest.Open(t, fs)
	addrs := []string{"/dns/a", "/dns/b"}
	storetest.Must(t, s.Chains.SetPublisherAddrs("pub", addrs))
	addrs[0] = "changed by the caller"
	storetest.Must(t, s.Close())
	s = storetest.Open(t, fs)
	if got := fmt.Sprint(s.Chains.PublisherAddrs("pub"), s.Chains.PublisherAddrs("nobody")); got != "[/dns/a /dns/b] []" {
		t.Error(got)
	}
}

// TestOverrideWithoutProvidersHidesTheChain covers an empty set of extended providers that has Override set. The store must keep the set
// until its context is removed, because the set hides the chain-level extended providers.
func TestOverrideWithoutProvidersHidesTheChain(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	storetest.Write(t, s, c.Next("a", "md"), storetest.Content.Extending(&rows.ExtendedSet{Override: true}))
	_, set, err := records.On(s.State).Extended("prov", []byte("a"))
	if err != nil || set == nil || !set.Override {
		t.Fatalf("override: %+v, %v", set, err)
	}
	storetest.Write(t, s, c.Next("a", ""), storetest.Removal)
	if _, set, err = records.On(s.State).Extended("prov", []byte("a")); err != nil || set != nil {
		t.Fatalf("after removal: %+v, %v", set, err)
	}
}

func TestRegisteredProvidersAreBounded(t *testing.T) {
	cfg := storetest.Config(vfs.NewMem())
	cfg.Tuning.MaxRegistered = 3
	s, err := open.Store(cfg)
	storetest.Must(t, err)
	defer func() { storetest.Must(t, s.Close()) }()
	name := func(n uint64) peer.ID { return peer.ID(fmt.Sprint("provider-", n)) }
	for n := uint64(1); n <= 3; n++ {
		storetest.Must(t, records.On(s.State).Register(name(n), []string{"/dns/a"}, n, 0))
	}
	if err := records.On(s.State).Register(name(4), nil, 4, 0); !errors.Is(err, records.ErrTooMany) {
		t.Errorf("a fourth: %v", err)
	}
	if err := records.On(s.State).Register(name(1), nil, 1, 0); !errors.Is(err, records.ErrOldSequence) {
		t.Errorf("again with the same number: %v", err)
	}
	storetest.Must(t, records.On(s.State).Register(name(1), []string{"/dns/b"}, 10, 0))
	c := storetest.NewChain("pub", name(2))
	storetest.Write(t, s, c.Next("a", "m"), storetest.Content, storetest.MH(1))
	storetest.Must(t, records.On(s.State).Register(name(4), []string{"/dns/a"}, 4, 4)) // expires the registrations of providers 2 and 3
	for n, want := range map[uint64][]string{1: {"/dns/b"}, 2: {"/dns/a"}, 4: {"/dns/a"}} {
		if addrs, _, ok, err := records.On(s.State).ProviderEntry(name(n)); err != nil || !ok || !slices.Equal(addrs, want) {
			t.Errorf("%d: %v %v %v", n, addrs, ok, err)
		}
	}
	if _, _, ok, err := records.On(s.State).ProviderEntry(name(3)); err != nil || ok {
		t.Errorf("3 was not forgotten: %v", err)
	}
	storetest.Must(t, storetest.Sound(s.State))
}

// TestProviderViewReflectsUpdates checks that ProviderView reflects each kind of update, and that each update increments Changes.
func TestProviderViewReflectsUpdates(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	before := s.Changes.Load()
	view := func() records.ProviderView {
		t.Helper()
		v, err := records.On(s.State).ProviderView("prov")
		storetest.Must(t, err)
		if now := s.Changes.Load(); now == before {
			t.Error("Changes has not moved")
		} else {
			before = now
		}
		return v
	}
	if v, err := records.On(s.State).ProviderView("prov"); err != nil || v.Known {
		t.Errorf("%+v, %v", v, err)
	}
	storetest.Write(t, s, c.Next("a", "m"), storetest.Content.At("/ip4/1.2.3.4/tcp/1"), storetest.MHs(0, 3)...)
	if v := view(); !v.Known || len(v.Addrs) != 1 || v.Publisher != "pub" || v.Chain != nil || v.Contextual {
		t.Errorf("%+v", v)
	}
	set := &rows.ExtendedSet{Providers: []rows.ExtendedProvider{{ID: "other"}}}
	storetest.Write(t, s, c.Next("a", "m"), storetest.Content.Extending(set))
	if v := view(); v.Chain != nil || !v.Contextual {
		t.Errorf("%+v", v)
	}
	chain := c.Next("", "")
	storetest.Write(t, s, chain, storetest.Address.Extending(set))
	if v := view(); v.Chain == nil || len(v.Chain.Providers) != 1 || !v.Contextual {
		t.Errorf("%+v", v)
	}
}

// TestRegisterProviderDistrustsTheFuture copies a provider's registry entry from another indexer to a store that has its own entry, and
// checks which of the two is kept.
func TestRegisterProviderDistrustsTheFuture(t *testing.T) {
	for name, test := range map[string]struct {
		ahead time.Duration
		want  string
	}{
		"older":               {-time.Hour, "/dns/own"},
		"newer":               {time.Second, "/dns/theirs"},
		"dated in the future": {365 * 24 * time.Hour, "/dns/own"},
	} {
		t.Run(name, func(t *testing.T) {
			s := storetest.Open(t, vfs.NewMem())
			storetest.Write(t, s, storetest.NewChain("pub", "prov").Next("a", "m"), storetest.Content.At("/dns/own"))
			given := records.Provider{ID: "prov", Addrs: []string{"/dns/theirs"}, Publisher: "pub"}
			given.LastAd, given.LastAdTime = storetest.CID(1), time.Now().Add(test.ahead)
			storetest.Must(t, records.On(s.State).RegisterProvider(given))
			if p, _, err := records.On(s.State).Provider("prov"); err != nil || !slices.Equal(p.Addrs, []string{test.want}) {
				t.Errorf("addresses %v, error %v, want %s", p.Addrs, err, test.want)
			}
		})
	}
}
