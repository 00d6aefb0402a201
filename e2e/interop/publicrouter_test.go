package interop

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/ipfs/boxo/autoconf"
	"github.com/ipfs/boxo/ipns"
	"github.com/ipfs/boxo/path"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
)

// publicRouter stands for the delegated router that a client uses by default. It knows one IPNS name and one provider record.
type publicRouter struct {
	url         string
	autoconfURL string // a configuration for Kubo that names this router as the only default one
	name        ipns.Name
	content     cid.Cid // the CID of the provider record
	provider    peer.ID
}

// startPublicRouter starts a router whose IPNS name resolves to the CID target.
func startPublicRouter(t *testing.T, target string) publicRouter {
	t.Helper()
	key, _, err := crypto.GenerateEd25519Key(nil)
	if err != nil {
		t.Fatal(err)
	}
	id, err := peer.IDFromPrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	record, err := ipns.NewRecord(key, path.FromCid(cid.MustParse(target)), 1, time.Now().Add(time.Hour), time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	encoded, err := ipns.MarshalRecord(record)
	if err != nil {
		t.Fatal(err)
	}

	mux := http.NewServeMux()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Access-Control-Allow-Origin", "*")
		mux.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	r := publicRouter{
		url: server.URL, autoconfURL: server.URL + "/autoconf.json", name: ipns.NameFromPeer(id),
		content: rawCID(sum([]byte("known to the public router"))), provider: id,
	}
	mux.HandleFunc("GET /routing/v1/ipns/{name}", func(w http.ResponseWriter, req *http.Request) {
		if name, err := ipns.NameFromString(req.PathValue("name")); err != nil || !name.Equal(r.name) {
			http.NotFound(w, req)
			return
		}
		w.Header().Set("Content-Type", "application/vnd.ipfs.ipns-record")
		_, _ = w.Write(encoded)
	})
	mux.HandleFunc("GET /routing/v1/providers/"+r.content.String(), func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", acceptNDJSON)
		fmt.Fprintf(w, `{"Schema":"peer","ID":%q,"Addrs":["/ip4/127.0.0.1/tcp/1"],"Protocols":["transport-bitswap"]}`+"\n", id)
	})
	mux.HandleFunc("GET /autoconf.json", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", acceptJSON)
		_ = json.NewEncoder(w).Encode(autoconf.Config{
			AutoConfVersion: 1,
			AutoConfSchema:  autoconf.SupportedAutoConfSchema,
			DelegatedEndpoints: map[string]autoconf.EndpointConfig{
				r.url: {Read: []string{autoconf.RoutingV1ProvidersPath, autoconf.RoutingV1IPNSPath}},
			},
		})
	})
	return r
}
