package indexer

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/content/keyset"
	"github.com/signpost-index/signpost/internal/features/relay"
)

// relayed is a node with a relay.
type relayed struct {
	*node
	url string
}

func startRelay(t *testing.T, change func(*Config)) relayed {
	t.Helper()
	var r relayed
	r.node = startNode(t, func(cfg *Config) {
		cfg.Relay = listenAny(t)
		r.url = base(cfg.Relay)
		if change != nil {
			change(cfg)
		}
	})
	return r
}

// want sends a request for a path below relay.Path, checks the status, and returns the response body.
func (r relayed) want(status int, method, path, body string) (answer string) {
	r.t.Helper()
	got, _, answer := r.call(method, r.url+relay.Path+path, body)
	if got != status {
		r.t.Errorf("%s %s: %d %s, want %d", method, path, got, answer, status)
	}
	return answer
}

// relayedTo returns a new provider, the path of one of its contexts, and a request body that adds mh to that context.
func relayedTo(t *testing.T, mh multihash.Multihash) (provider peer.ID, path, body string) {
	t.Helper()
	provider, err := peer.IDFromPrivateKey(newKey(t))
	if err != nil {
		t.Fatal(err)
	}
	return provider, "/ingest/" + provider.String() + "/Y3R4", `{"entries":["` + base64.StdEncoding.EncodeToString(mh) + `"],"metadata":"gBI="}`
}

// TestRelayAnswersAsRecorded replays exchanges that were recorded from relayx. Requests that relayx accepted must get the same
// response, and requests that it rejected must fail with an error that its client can decode.
func TestRelayAnswersAsRecorded(t *testing.T) {
	raw, err := os.ReadFile("testdata/relayx.json")
	if err != nil {
		t.Fatal(err)
	}
	var exchanges []struct {
		Method, Path, Body, Answer string
		Status                     int
	}
	if err := json.Unmarshal(raw, &exchanges); err != nil {
		t.Fatal(err)
	}
	r := startRelay(t, nil)
	for _, e := range exchanges {
		status, _, answer := r.call(e.Method, r.url+e.Path, e.Body)
		var got, want struct {
			Providers []relay.Value
			Error     string
		}
		if err := json.Unmarshal([]byte(answer), &got); err != nil && answer != "" {
			t.Errorf("%s %s: %d %q: %v", e.Method, e.Path, status, answer, err)
		}
		if e.Status >= http.StatusBadRequest {
			if status < http.StatusBadRequest || got.Error == "" {
				t.Errorf("%s %s: %d %q, want an error", e.Method, e.Path, status, answer)
			}
			continue
		}
		_ = json.Unmarshal([]byte(e.Answer), &want)
		if status != e.Status || !cmp.Equal(got, want) {
			t.Errorf("%s %s: %d %s, want %d %s", e.Method, e.Path, status, answer, e.Status, e.Answer)
		}
	}
}

// TestRelayedContentIsFound checks that relayed content is found both at the relay and on the find port, until the entire
// provider is removed.
func TestRelayedContentIsFound(t *testing.T) {
	r := startRelay(t, nil)
	mh := vectorMultihash(t, "relayed")
	provider, path, body := relayedTo(t, mh)
	found := func(status int) {
		t.Helper()
		is := status == http.StatusOK
		if got, _, answer := r.call("GET", r.find+"/multihash/"+mh.B58String(), ""); got != status || is != strings.Contains(answer, provider.String()) {
			t.Errorf("find port: %d %s, want %d", got, answer, status)
		}
		if answer := r.want(http.StatusOK, "GET", "/find/"+mh.B58String(), ""); is != strings.Contains(answer, provider.String()) {
			t.Errorf("relay: %s", answer)
		}
	}
	found(http.StatusNotFound)
	r.want(http.StatusAccepted, "PUT", path, body)
	found(http.StatusOK)
	if _, _, answer := r.call("GET", r.find+"/stats", ""); answer != `{"EntriesEstimate":1,"EntriesCount":1}` {
		t.Errorf("stats are %s", answer)
	}
	r.want(http.StatusAccepted, "DELETE", "/ingest/"+provider.String(), "") // this removes only the records with an empty context ID
	found(http.StatusOK)
	if known, err := r.ix.store.RemoveProvider(provider); !known || err != nil {
		t.Errorf("remove provider: %v %v", known, err)
	}
	found(http.StatusNotFound)
}

// TestRelayAndChainsDoNotTouchEachOther checks that the relay neither returns nor removes content that the indexer has synced from
// chains. A storetheindex that writes to the relay removes the records of providers that it does not know, and this indexer may have
// synced those providers itself.
func TestRelayAndChainsDoNotTouchEachOther(t *testing.T) {
	r := startRelay(t, nil)
	info := vectorPublisher(t)
	if err := r.announce(info); err != nil {
		t.Fatal(err)
	}
	r.waitIndexed(vectorHead)
	mh := vectorMultihash(t, "hamt1000-7")
	before := len(r.results(mh))
	if answer := r.want(http.StatusOK, "GET", "/find/"+mh.B58String(), ""); answer != `{"providers":[]}` {
		t.Errorf("the relay shows what it did not take: %s", answer)
	}
	path := "/ingest/" + info.ID.String() + "/" + base64.URLEncoding.EncodeToString([]byte("context-hamt"))
	r.want(http.StatusAccepted, "DELETE", path, "")
	if got := len(r.results(mh)); got != before {
		t.Errorf("%d results after a removal at the relay, want %d", got, before)
	}
}

// TestRelayedKeysReachFrontends checks that a frontend receives the fingerprints of relayed content before the relay responds. This matters
// because a frontend with a valid lease assumes that it has all of an indexer's fingerprints, and does not query that indexer for any other
// multihash.
func TestRelayedKeysReachFrontends(t *testing.T) {
	r := startRelay(t, nil)
	keys, err := r.ix.store.OpenKeys(t.Context(), "frontend")
	if err != nil {
		t.Fatal(err)
	}
	var known sync.Map
	leased, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		hasLease := sync.OnceFunc(func() { close(leased) })
		for at := keys.From; ; {
			more, lease, err := r.ix.store.FollowKeys(t.Context(), keys.Epoch, "frontend", at)
			if err != nil {
				return
			}
			for _, key := range more {
				known.Store(key, true)
			}
			if at += uint64(len(more)); lease > 0 {
				hasLease()
			}
		}
	}()
	t.Cleanup(func() { <-ended })
	<-leased
	mh := vectorMultihash(t, "relayed")
	_, path, body := relayedTo(t, mh)
	r.want(http.StatusAccepted, "PUT", path, body)
	secret := keyset.SecretOf(r.ix.cfg.IndexSecret)
	if _, ok := known.Load(secret.Key(mh)); !ok {
		t.Error("the relay answered before the frontend had the key")
	}
}

func TestRelayAppliesRemovalsAndMetadataWhileFrozen(t *testing.T) {
	r := startRelay(t, nil)
	mh := vectorMultihash(t, "relayed")
	_, path, body := relayedTo(t, mh)
	r.want(http.StatusAccepted, "PUT", path, body)
	if err := r.ix.store.Freeze(time.Now()); err != nil {
		t.Fatal(err)
	}
	if answer := r.want(http.StatusInternalServerError, "PUT", path, body); !strings.Contains(answer, "signpost health") {
		t.Errorf("no remedy in %s", answer)
	}
	r.want(http.StatusAccepted, "PUT", path, `{"entries":null,"metadata":"oBIA"}`)
	if answer := r.want(http.StatusOK, "GET", "/find/"+mh.B58String(), ""); !strings.Contains(answer, `"m":"oBIA"`) {
		t.Errorf("after other metadata: %s", answer)
	}
	r.want(http.StatusAccepted, "DELETE", path, "")
	if answer := r.want(http.StatusOK, "GET", "/find/"+mh.B58String(), ""); answer != `{"providers":[]}` {
		t.Errorf("after the removal: %s", answer)
	}
}

// TestRelayServesOnlyItsClients checks that the relay rejects oversized bodies and, if it has a password, clients without that password.
func TestRelayServesOnlyItsClients(t *testing.T) {
	open := startRelay(t, nil)
	_, path, _ := relayedTo(t, nil)
	open.want(http.StatusBadRequest, "PUT", path, "{}")
	open.want(http.StatusRequestEntityTooLarge, "PUT", path, strings.Repeat(" ", 17<<20))
	guarded := startRelay(t, func(cfg *Config) { cfg.RelayToken = func() string { return "secret" } })
	url := guarded.url
	for user, status := range map[string]int{"": http.StatusUnauthorized, "relay:wrong@": http.StatusUnauthorized, "relay:secret@": http.StatusBadRequest} {
		guarded.url = strings.Replace(url, "://", "://"+user, 1)
		guarded.want(status, "PUT", path, "{}")
	}
}
