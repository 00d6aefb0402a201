package blockcheck

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ipfs/boxo/bitswap/message"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"
	"go.uber.org/goleak"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/ingest/metadata"
	"github.com/signpost-index/signpost/internal/network/httpath"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// known is a Finder that has results for every key.
type known struct {
	find.Finder
	results []find.ProviderResult
	silent  bool // simulates an unresponsive indexer
}

func (k known) Find(ctx context.Context, _ multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return func(yield func(find.ProviderResult, error) bool) {
		for _, r := range k.results {
			if !yield(r, nil) {
				return
			}
		}
		if k.silent {
			<-ctx.Done()
			yield(find.ProviderResult{}, &find.PartialError{Missing: []string{"b"}})
		}
	}
}

const content = "hello"

var held = func() cid.Cid {
	c, err := cid.V1Builder{Codec: cid.Raw, MhType: multihash.SHA2_256}.Sum([]byte(content))
	if err != nil {
		panic(err)
	}
	return c
}()

// server starts an HTTP server, and returns its multiaddr and a counter of its requests.
func server(t *testing.T, h http.HandlerFunc) (addr string, asked *atomic.Int32) {
	t.Helper()
	asked = new(atomic.Int32)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		h(w, r)
	}))
	t.Cleanup(srv.Close)
	u, err := url.Parse(srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	a, err := httpath.FromURL(u)
	if err != nil {
		t.Fatal(err)
	}
	return a.String(), asked
}

// swapper starts a Bitswap peer. The argument has sets whether the peer claims to have the content.
func swapper(t *testing.T, has bool) host.Host {
	t.Helper()
	h, err := libp2p.New(libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"), libp2p.DisableMetrics())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := h.Close(); err != nil {
			t.Error(err)
		}
	})
	h.SetStreamHandler(bitswap, func(s network.Stream) {
		defer s.Close()
		asked, _, err := message.FromNet(s)
		if err != nil {
			return
		}
		answer := message.New(false)
		for _, want := range asked.Wantlist() {
			if has {
				answer.AddHave(want.Cid)
			} else {
				answer.AddDontHave(want.Cid)
			}
		}
		back, err := h.NewStream(context.Background(), s.Conn().RemotePeer(), bitswap)
		if err != nil {
			return
		}
		defer back.Close()
		_ = answer.ToNetV1(back) // a failure shows as a missing response
	})
	return h
}

// TestCheckReportsProviderOutcome checks the outcome for various providers. Only a provider that has the content may pass.
func TestCheckReportsProviderOutcome(t *testing.T) {
	has, _ := server(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RequestURI() != "/ipfs/"+held.String()+"?format=raw" {
			t.Errorf("asked for %s", r.URL)
		}
		fmt.Fprint(w, content)
	})
	lies, _ := server(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "welcome") })
	huge, _ := server(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, maxBlock+1)) })
	lacks, _ := server(t, http.NotFound)
	secret, _ := server(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "secret", http.StatusUnauthorized) })
	swaps, denies := swapper(t, true), swapper(t, false)
	plain, err := libp2p.New(libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"), libp2p.DisableMetrics())
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	port, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0) // a bound port that is not listening refuses connections
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(port)
	err = syscall.Bind(port, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}})
	at, nameErr := syscall.Getsockname(port)
	if err := errors.Join(err, nameErr); err != nil {
		t.Fatal(err)
	}
	gone := fmt.Sprintf("/ip4/127.0.0.1/tcp/%d/http", at.(*syscall.SockaddrInet4).Port)

	const took = `[0-9.]+ m?s`
	for _, c := range []struct {
		name   string
		id     peer.ID
		addrs  []string
		offers []metadata.Code
		want   string
	}{
		{"has it", plain.ID(), []string{has}, []metadata.Code{metadata.IPFSGatewayHTTP}, "ok HTTP: " + took},
		{"second address", plain.ID(), []string{gone, has}, []metadata.Code{metadata.IPFSGatewayHTTP}, "ok HTTP: " + took},
		{"behind many addresses", plain.ID(), append(slices.Repeat([]string{"/ip4/127.0.0.1/tcp/1"}, 12), has), []metadata.Code{metadata.IPFSGatewayHTTP}, "ok HTTP: " + took},
		{"lacks it", plain.ID(), []string{lacks}, []metadata.Code{metadata.IPFSGatewayHTTP}, "warn HTTP: does not have it now"},
		{"refuses", plain.ID(), []string{secret}, []metadata.Code{metadata.IPFSGatewayHTTP}, "warn HTTP: does not have it now"},
		{"any other server", plain.ID(), []string{lies}, []metadata.Code{metadata.IPFSGatewayHTTP}, "warn HTTP: sends the wrong data"},
		{"sends too much", plain.ID(), []string{huge}, []metadata.Code{metadata.IPFSGatewayHTTP}, "warn HTTP: sends the wrong data"},
		{"gone", plain.ID(), []string{gone}, []metadata.Code{metadata.IPFSGatewayHTTP}, "bad HTTP: refuses connections"},
		{"no HTTP address", plain.ID(), texts(swaps), []metadata.Code{metadata.IPFSGatewayHTTP}, "idle HTTP: no address"},
		{"Bitswap", swaps.ID(), texts(swaps), []metadata.Code{metadata.Bitswap}, "ok Bitswap: " + took},
		{"Bitswap without it", denies.ID(), texts(denies), []metadata.Code{metadata.Bitswap}, "warn Bitswap: does not have it now"},
		{"no Bitswap", plain.ID(), texts(plain), []metadata.Code{metadata.Bitswap}, "warn Bitswap: responds, but does not support Bitswap"},
		{"another peer", plain.ID(), texts(swaps), []metadata.Code{metadata.Bitswap}, "bad Bitswap: another peer answers there"},
		{"Bitswap gone", plain.ID(), []string{strings.TrimSuffix(gone, "/http")}, []metadata.Code{metadata.Bitswap}, "bad Bitswap: refuses connections"},
		{"no Bitswap address", plain.ID(), []string{has}, []metadata.Code{metadata.Bitswap}, "idle Bitswap: no address"},
		{"both", swaps.ID(), append(texts(swaps), has), []metadata.Code{metadata.Bitswap, metadata.IPFSGatewayHTTP}, "ok HTTP: " + took + ", ok Bitswap: " + took},
		{"neither", plain.ID(), []string{has}, []metadata.Code{metadata.GraphsyncFilecoinV1}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := check(t, true, result(t, c.id, c.addrs, c.offers...)); !regexp.MustCompile("^" + c.want + "$").MatchString(got) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func texts(h host.Host) (all []string) {
	for _, a := range h.Addrs() {
		all = append(all, a.String())
	}
	return all
}

func result(t *testing.T, id peer.ID, addrs []string, offers ...metadata.Code) find.ProviderResult {
	t.Helper()
	r := find.ProviderResult{Provider: &peer.AddrInfo{ID: id}}
	for _, a := range addrs {
		r.Provider.Addrs = append(r.Provider.Addrs, multiaddr.StringCast(a))
	}
	for _, code := range offers {
		if code == metadata.GraphsyncFilecoinV1 {
			r.Metadata = []byte{0x90, 0x12, 0xa0} // the payload is irrelevant here
			return r
		}
	}
	var err error
	if r.Metadata, err = metadata.Encode(offers...); err != nil {
		t.Fatal(err)
	}
	return r
}

// check runs a check of a provider, and returns the findings that a visitor sees.
func check(t *testing.T, allowPrivate bool, r find.ProviderResult) string {
	t.Helper()
	w := post(NewHandler(known{results: []find.ProviderResult{r}}, allowPrivate), held.String()+"/"+r.Provider.ID.String())
	var findings []Finding
	if err := json.Unmarshal(w.Body.Bytes(), &findings); err != nil || w.Code != http.StatusOK {
		t.Fatalf("%d %s", w.Code, w.Body)
	}
	var said []string
	for _, f := range findings {
		said = append(said, f.Status+" "+f.Text)
	}
	return strings.Join(said, ", ")
}

func post(h http.Handler, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodPost, Path+path, nil))
	return w
}

// TestCheckAvoidsPrivateAddresses checks that no request is sent to a private address, whether it is given as an IP address or
// as a name.
func TestCheckAvoidsPrivateAddresses(t *testing.T) {
	addr, asked := server(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, content) })
	swaps := swapper(t, true)
	named := func(addr string) string { return strings.Replace(addr, "/ip4/127.0.0.1", "/dns4/localhost", 1) }
	for _, a := range []string{addr, named(addr)} {
		if got := check(t, false, result(t, swaps.ID(), []string{a}, metadata.IPFSGatewayHTTP)); got != "idle HTTP: not checked, the address is private" {
			t.Errorf("%s: %s", a, got)
		}
	}
	for _, a := range []string{texts(swaps)[0], named(texts(swaps)[0])} {
		if got := check(t, false, result(t, swaps.ID(), []string{a}, metadata.Bitswap)); got != "idle Bitswap: not checked, the address is private" {
			t.Errorf("%s: %s", a, got)
		}
	}
	if n := int(asked.Load()) + len(swaps.Network().Conns()); n > 0 {
		t.Errorf("%d requests and connections", n)
	}
}

// TestCheckContactsOnlyProvidersOfContent checks that a visitor cannot direct a check at an arbitrary address or peer.
func TestCheckContactsOnlyProvidersOfContent(t *testing.T) {
	addr, asked := server(t, http.NotFound)
	id, other := swapper(t, true).ID(), swapper(t, true).ID()
	h := NewHandler(known{results: []find.ProviderResult{result(t, id, []string{addr}, metadata.IPFSGatewayHTTP)}}, true)
	for path, status := range map[string]int{
		held.String() + "/" + other.String(): 404, "nonsense/" + id.String(): 400, held.String() + "/127.0.0.1": 400, held.String(): 400,
	} {
		if w := post(h, path); w.Code != status {
			t.Errorf("%s: %d %s, want %d", path, w.Code, w.Body, status)
		}
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, Path+held.String()+"/"+id.String(), nil))
	if w.Code != http.StatusMethodNotAllowed || asked.Load() > 0 {
		t.Errorf("GET: %d; %d requests", w.Code, asked.Load())
	}
}

// TestCheckDoesNotBlameProviderForUnresponsiveIndexer checks that an unresponsive indexer causes 503 instead of "not found", and
// does not use up the provider's timeout.
func TestCheckDoesNotBlameProviderForUnresponsiveIndexer(t *testing.T) {
	addr, _ := server(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, content) })
	id := swapper(t, true).ID()
	r := result(t, id, []string{addr}, metadata.IPFSGatewayHTTP)
	synctest.Test(t, func(t *testing.T) {
		path := held.String() + "/" + id.String()
		if w := post(NewHandler(known{silent: true}, true), path); w.Code != http.StatusServiceUnavailable {
			t.Errorf("unknown: %d %s", w.Code, w.Body)
		}
		if w := post(NewHandler(known{results: []find.ProviderResult{r}, silent: true}, true), path); !strings.Contains(w.Body.String(), `"ok"`) {
			t.Errorf("known: %d %s", w.Code, w.Body)
		}
	})
}

// TestCheckReadsOneMessageAtATime checks that a provider's messages are not read concurrently, because each may take 4 MiB.
func TestCheckReadsOneMessageAtATime(t *testing.T) {
	h := swapper(t, true)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var taken atomic.Int32
	h.SetStreamHandler(bitswap, func(s network.Stream) {
		defer cancel()
		var all sync.WaitGroup
		for range 16 {
			all.Go(func() {
				back, err := h.NewStream(ctx, s.Conn().RemotePeer(), bitswap)
				if err != nil {
					return
				}
				defer back.Reset()
				_ = back.SetWriteDeadline(time.Now().Add(300 * time.Millisecond))
				// The data exceeds the stream's flow-control window, so the write succeeds only if the other side reads it.
				if _, err := back.Write(append(binary.AppendUvarint(nil, 4<<20), make([]byte, 2<<20)...)); err == nil {
					taken.Add(1)
					<-ctx.Done()
				}
			})
		}
		time.AfterFunc(400*time.Millisecond, cancel)
		all.Wait()
	})
	checkProvider(ctx, true, held, peer.AddrInfo{ID: h.ID(), Addrs: h.Addrs()}, map[metadata.Code]bool{metadata.Bitswap: true})
	if n := taken.Load(); n > 1 {
		t.Errorf("%d messages at a time", n)
	}
}
