package pool

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/assigner/internal/announcetest"
	"github.com/signpost-index/signpost/assigner/internal/roletest"
)

// TestFactsAreBounded checks that extreme or invalid values in an indexer's report are clamped or dropped.
func TestFactsAreBounded(t *testing.T) {
	f := new(Facts)
	f.SetRoles([]admin.PublisherRole{
		{Publisher: "p", Role: admin.RoleOwner, MultihashesPerSecond: 1e300, RateWeight: 1e300, LastError: strings.Repeat("é", 100_000)},
		{Publisher: "p", Role: admin.RoleHolder},
		{Publisher: "q", Role: "king", MultihashesPerSecond: -1, RateWeight: -1},
	})
	if n := len(f.Roles[0].LastError); n > 3*maxError {
		t.Errorf("an error of %d bytes", n)
	}
	h := f.Held(time.Now())
	if len(h) != 2 || h[0].Load != maxRate || h[0].Weight != 1 || h[1].Load != 0 || h[1].Weight != 0 {
		t.Errorf("%d roles, rates %v %v, weights %v %v", len(h), h[0].Load, h[1].Load, h[0].Weight, h[1].Weight)
	}
}

func TestCausePreservesError(t *testing.T) {
	if err := WithCause(admin.ErrFrozen); !errors.Is(err, admin.ErrFrozen) || resultOf(err) != refused {
		t.Errorf("%v is not what it was", err)
	}
}

// TestRefusalNamesItsCause checks that the error for a rejected call names the actual cause, and does not always blame the token.
func TestRefusalNamesItsCause(t *testing.T) {
	refuse := func(status int) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<html>no</html>", status) })
	}
	viewers := filepath.Join(t.TempDir(), "callers")
	if err := os.WriteFile(viewers, []byte("viewer we token=0123456789abcdef\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	callers, err := admin.OpenCallers(viewers, nil)
	if err != nil {
		t.Fatal(err)
	}
	for want, h := range map[string]http.Handler{
		"it rejects the assigner's token: set token-file in its pool line":                  admin.Protect(nil, admin.Access{Token: "another token of ours"}),
		"the assigner's token has only viewer rights: set token-file":                       admin.Protect(nil, admin.Access{Callers: callers}),
		"it accepts only requests for localhost: start it with --admin-token-file":          admin.Protect(nil, admin.Access{}),
		"a proxy or firewall in front of the indexer responds with 403 Forbidden: allow":    refuse(http.StatusForbidden),
		"a proxy or firewall in front of the indexer responds with 401 Unauthorized: allow": refuse(http.StatusUnauthorized),
	} {
		srv := httptest.NewServer(h)
		defer srv.Close()
		hc := srv.Client()
		hc.Transport.(*http.Transport).DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, srv.Listener.Addr().String())
		}
		ix, err := Connect(admin.PoolMember{Find: "http://ix.example", Ingest: "http://ix.example", Admin: "http://ix.example"}, hc, "0123456789abcdef")
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(want, "viewer rights") {
			err = WithCause(ix.Freeze(t.Context()))
		} else {
			_, err = newPool().Poller.reader.read(t.Context(), ix, nil)
		}
		if err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// listing is a fake indexer without the roles API. It returns the field infos as its provider list.
type listing struct {
	Client // nil, because the tests call only Providers
	infos  []find.ProviderInfo
}

func (l listing) Providers(context.Context) ([]find.ProviderInfo, error) { return l.infos, nil }

// TestProvidersGiveProgressOfPlainIndexer checks how the progress of an indexer without the roles API is derived from its provider
// list. A publisher's checkpoint combines the last ads of all its providers. The publisher is not current if any of them lags or has
// an error. A publisher without providers has no content.
func TestProvidersGiveProgressOfPlainIndexer(t *testing.T) {
	f := PlainFacts(admin.Status{ID: "X"}, []admin.Assignment{{Publisher: "p"}, {Publisher: "behind"}, {Publisher: "failed"}, {Publisher: "empty"}})
	info := func(provider, publisher, ad string) find.ProviderInfo {
		return find.ProviderInfo{AddrInfo: peer.AddrInfo{ID: peer.ID(provider)}, Publisher: &peer.AddrInfo{ID: peer.ID(publisher)}, LastAdvertisement: announcetest.Head(ad)}
	}
	infos := []find.ProviderInfo{info("a", "p", "2"), info("b", "p", "1"), info("c", "behind", "1"), info("d", "failed", "1"), info("e", "elsewhere", "1")}
	infos[2].Lag, infos[3].LastError = 3, "no entries"
	newPool().Poller.reader.readCheckpoints(t.Context(), listing{infos: infos}, f)
	for _, h := range f.Held(time.Now()) {
		if h.Chain.IsCurrent != (h.Publisher == "p") || f.Role(h.Publisher).Unsure || h.Chain.IsEmpty != (h.Publisher == "empty") {
			t.Errorf("%s: %+v", string(h.Publisher), h)
		}
		if both := announcetest.Head("1").String() + " " + announcetest.Head("2").String(); h.Publisher == "p" && h.Chain.Mark != both {
			t.Errorf("mark %q, want %q", h.Chain.Mark, both)
		}
	}
}

// TestStaleExcludesPublisherWithContent covers a publisher that has content but no checkpoint, because its first ads are missing. The
// publisher must not count as stale (assigned long ago, but never fetched), or the assigner would delete its content.
func TestStaleExcludesPublisherWithContent(t *testing.T) {
	f, long := new(Facts), time.Now().Add(-time.Hour-StaleAfter)
	f.SetRoles([]admin.PublisherRole{
		{Publisher: "never fetched", Role: admin.RoleOwner, Since: long},
		{Publisher: "without a beginning", Role: admin.RoleOwner, Since: long, Gaps: 1, Multihashes: 7},
		{Publisher: "never fetched, handed off", Role: admin.RoleHolder, Since: long},
		{Publisher: "with a segment", Role: admin.RoleHolder, Since: long, Log: roletest.WithSegments("", admin.RoleHolder, "+").Log},
	})
	f.dateEmptyRoles(nil, time.Now())
	for _, h := range f.Held(time.Now()) {
		if h.Stale != (h.Publisher == "never fetched" || h.Publisher == "never fetched, handed off") {
			t.Errorf("%s: stale is %v", string(h.Publisher), h.Stale)
		}
	}
}
