package e2e

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/schema"
)

const (
	crowdSilentHosts = 500
	crowdProviders   = 20_000
	crowdLeaks       = 8100 // more than the connections of a listener
	// crowdProbeRequests bounds the requests per minute and machine that a loop of probes may cause at one address. Each of the few
	// permitted probes and syncs makes several requests.
	crowdProbeRequests = 60
)

// disturbance plays the careless publishers and clients of TestServeWithstandsACrowd. All of them use loopback addresses.
type disturbance struct {
	t    *testing.T
	size crowdSize

	followedURL string
	listsLarge  atomic.Bool // whether the followed index lists the large publisher
	extended    *harness.Chain
	firstDead   peer.ID

	dead, silent, probed []multiaddr.Multiaddr
	probedRequests       atomic.Int64

	mu       sync.Mutex
	outcomes map[string]map[int]int // the number of responses by cause and status; status 0 is a failed request
}

func newDisturbance(t *testing.T, size crowdSize) *disturbance {
	d := &disturbance{t: t, size: size, firstDead: harness.FloodPeer(t, "dead 0"), outcomes: make(map[string]map[int]int)}
	d.extended = newChainWithExtendedProviders(t, crowdProviders)
	d.followedURL = d.startFollowedIndex()
	d.dead = append(d.dead, harness.AddrOf(t, d.serve("127.0.1.1", respondWithEscapes)))
	d.probed = append(d.probed, harness.AddrOf(t, d.serve("127.0.1.2", func(w http.ResponseWriter, r *http.Request) {
		d.probedRequests.Add(1)
		http.NotFound(w, r)
	})))
	for n := range crowdSilentHosts {
		url := d.serve(fmt.Sprintf("127.1.%d.%d", n/250, 1+n%250), func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		d.silent = append(d.silent, harness.AddrOf(t, url))
	}
	return d
}

// serve runs an HTTP server on a loopback address until the test ends, and returns its URL.
func (d *disturbance) serve(ip string, handler http.HandlerFunc) string {
	listener, err := net.Listen("tcp", net.JoinHostPort(ip, "0"))
	if err != nil {
		d.t.Fatal(err)
	}
	server := &http.Server{Handler: handler}
	go func() { _ = server.Serve(listener) }()
	d.t.Cleanup(func() { _ = server.Close() })
	return "http://" + listener.Addr().String()
}

// respondWithEscapes responds with an error whose status line and body would clear a terminal.
func respondWithEscapes(w http.ResponseWriter, _ *http.Request) {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer conn.Close()
	_, _ = io.WriteString(conn, "HTTP/1.1 500 \x1b[2Jall is well\r\nConnection: close\r\n\r\n\x1b[2Jall is well")
}

// startFollowedIndex starts the provider list of another index, and returns its URL. During the disturbance, it lists one large publisher.
func (d *disturbance) startFollowedIndex() string {
	large := harness.NewChain(d.t, "large")
	large.Codec = schema.DagCBOR
	for n := range d.size.largeAds {
		name := fmt.Sprint("large ", n)
		large.Push(large.Ad(name, large.Entries(harness.Multihashes(name, 10_000), 10_000)[0]))
	}
	publisher := large.Announced().Publisher
	info := find.ProviderInfo{AddrInfo: publisher, Publisher: &publisher, LastAdvertisement: large.Head, LastAdvertisementTime: time.Now()}
	return d.serve("127.0.0.1", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/providers" {
			http.NotFound(w, r)
			return
		}
		list := []find.ProviderInfo{}
		if d.listsLarge.Load() {
			list = append(list, info)
		}
		w.Header().Set("Content-Type", harness.AsJSON)
		_ = json.NewEncoder(w).Encode(list)
	})
}

// newChainWithExtendedProviders returns a publisher whose advertisements name the given number of extended providers.
func newChainWithExtendedProviders(t *testing.T, providers int) *harness.Chain {
	const perAd = 2000
	c := harness.NewChain(t, "many providers")
	addrs := []string{harness.ProviderAddr}
	for first := 0; first < providers; first += perAd {
		name := fmt.Sprint("extended ", first)
		ad := c.Ad(name, c.Entries(harness.Multihashes(name, 1), 1)[0])
		ad.PreviousID = c.Head
		ad.ExtendedProvider = &schema.ExtendedProvider{Providers: []schema.Provider{{ID: ad.Provider, Addresses: addrs}}}
		keys := make(map[string]crypto.PrivKey)
		for n := range perAd {
			key := harness.KeyOf(t, fmt.Sprint("provider ", first+n))
			id, err := peer.IDFromPrivateKey(key)
			if err != nil {
				t.Fatal(err)
			}
			keys[id.String()] = key
			ad.ExtendedProvider.Providers = append(ad.ExtendedProvider.Providers, schema.Provider{ID: id.String(), Addresses: addrs})
		}
		if err := ad.SignWithExtended(c.Key, func(id string) (crypto.PrivKey, error) { return keys[id], nil }); err != nil {
			t.Fatal(err)
		}
		c.PushRaw(ad)
	}
	return c
}

// start starts all causes of disturbance. The returned function stops them, and checks how the index has responded to them.
func (d *disturbance) start(machines []*harness.Served) (stop func()) {
	ctx, cancel := context.WithCancel(d.t.Context())
	var causes sync.WaitGroup
	d.t.Cleanup(causes.Wait)
	start := time.Now()
	client := clientFrom(d.t, "127.0.0.4")
	// repeat sends a burst of requests to the machines in turn, and then continues with a pause between requests.
	repeat := func(cause string, burst int, interval time.Duration, request func(n int) (path string, body []byte)) {
		causes.Go(func() {
			for n := 0; ctx.Err() == nil && (n < burst || pause(ctx, interval)); n++ {
				path, body := request(n)
				d.send(ctx, client, cause, machines[n%len(machines)].HTTP+path, body)
			}
		})
	}
	announces := func(cause, path string, addrs []multiaddr.Multiaddr) func(int) (string, []byte) {
		return func(n int) (string, []byte) {
			return path, announceBody(harness.FloodPeer(d.t, fmt.Sprint(cause, " ", n)), addrs[n%len(addrs)])
		}
	}

	d.listsLarge.Store(true)
	d.extended.Announce(machines[0].HTTP)
	repeat("dead", d.size.dead, 200*time.Millisecond, announces("dead", "/announce", d.dead))
	repeat("silent", d.size.silent, 200*time.Millisecond, announces("silent", "/announce", d.silent))
	repeat("probe", 1, 100*time.Millisecond, announces("probe", "/announce?probe=true", d.probed))
	repeat("providers", 1, time.Second, func(int) (string, []byte) { return "/providers", nil })
	overlong := announceBody(overlongPeerID(50_000), d.dead[0])
	repeat("overlong", 1, time.Second, func(int) (string, []byte) { return "/announce", overlong })
	causes.Go(func() { d.leakConnections(ctx, harness.HostPort(machines[0].HTTP)) })

	return func() {
		cancel()
		causes.Wait()
		client.CloseIdleConnections()
		d.t.Logf("responses to the crowd: %v; %d requests at the probed address", d.outcomes, d.probedRequests.Load())
		if got := d.outcomes["overlong"]; len(got) != 1 || got[http.StatusBadRequest] == 0 {
			d.t.Errorf("announces with an overlong peer ID got the statuses %v, want only 400", got)
		}
		minutes := int64(time.Since(start)/time.Minute) + 1
		if got, limit := d.probedRequests.Load(), crowdProbeRequests*minutes*int64(len(machines)); got > limit {
			d.t.Errorf("the probes caused %d requests to one address, want at most %d", got, limit)
		}
	}
}

// send sends a PUT request, or a GET request if body is nil, and counts the status of the response.
func (d *disturbance) send(ctx context.Context, client *http.Client, cause, url string, body []byte) {
	method := http.MethodPut
	if body == nil {
		method = http.MethodGet
	}
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		d.t.Error(err)
		return
	}
	req.Header.Set("Content-Type", harness.AsJSON)
	status := 0
	if resp, err := client.Do(req); err == nil {
		status = resp.StatusCode
		_, _ = io.Copy(io.Discard, resp.Body)
		_ = resp.Body.Close()
	}
	if ctx.Err() == nil {
		d.count(cause, status)
	}
}

func (d *disturbance) count(cause string, status int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.outcomes[cause] == nil {
		d.outcomes[cause] = make(map[int]int)
	}
	d.outcomes[cause][status]++
}

// announceBody encodes an announce without validating the peer ID.
func announceBody(id peer.ID, addr multiaddr.Multiaddr) []byte {
	withID := binary.AppendUvarint(slices.Clone(addr.Bytes()), multiaddr.P_P2P)
	withID = append(binary.AppendUvarint(withID, uint64(len(id))), id...)
	body, err := json.Marshal(map[string]any{"Cid": harness.Raw(harness.Multihashes(string(id), 1)[0]), "Addrs": [][]byte{withID}})
	if err != nil {
		panic(err)
	}
	return body
}

// overlongPeerID returns an identity multihash with a digest of the given size.
func overlongPeerID(size int) peer.ID {
	return peer.ID(append(binary.AppendUvarint([]byte{0}, uint64(size)), bytes.Repeat([]byte{'k'}, size)...))
}

// leakConnections opens a new connection for each lookup until ctx ends, and keeps the newest crowdLeaks of them open.
// It slows down once it has that many.
func (d *disturbance) leakConnections(ctx context.Context, addr string) {
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}, Timeout: time.Second}
	request := "GET /cid/" + harness.Raw(harness.Multihashes("leak", 1)[0]).String() + " HTTP/1.1\r\nHost: index\r\n\r\n"
	var held []net.Conn
	defer func() {
		for _, conn := range held {
			_ = conn.Close()
		}
	}()
	for failed := false; ctx.Err() == nil; {
		if (failed || len(held) == crowdLeaks) && !pause(ctx, 20*time.Millisecond) {
			return
		}
		conn, err := dialer.DialContext(ctx, "tcp", addr)
		status := 0
		if err == nil {
			if held = append(held, conn); len(held) > crowdLeaks {
				_ = held[0].Close()
				held = held[1:]
			}
			deadlineErr := conn.SetDeadline(time.Now().Add(time.Second))
			_, writeErr := io.WriteString(conn, request)
			var response [len("HTTP/1.1 200")]byte
			_, readErr := io.ReadFull(conn, response[:])
			_, scanErr := fmt.Sscanf(string(response[:]), "HTTP/1.1 %d", &status)
			err = errors.Join(deadlineErr, writeErr, readErr, scanErr)
		}
		failed = err != nil
		d.count("leak", status)
	}
}
