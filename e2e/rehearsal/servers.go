package main

import (
	"encoding/json"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/e2e/internal/mix"
	"github.com/signpost-index/signpost/e2e/internal/rig"
)

const (
	publisherPort = 13104
	followedAddr  = "127.2.1.1:13000"
	emptyAddr     = "127.2.1.2:13000"
	// emptyServerEnv is the environment variable that makes this program serve the empty handler.
	emptyServerEnv = "REHEARSAL_EMPTY_SERVER"

	distance = 50 * time.Millisecond
)

// startPublishers serves the chains. An indexer reads one advertisement of a chain per round trip, so the longest chain would keep it
// waiting for hours. Unless longestWalk is 0, such chains serve the advertisements of their backlog with less delay.
func startPublishers(w *mix.Workload, port int, longestWalk time.Duration) (*rig.Publishers, error) {
	publishers, err := rig.StartPublishers(w, port, nil)
	if err != nil {
		return nil, err
	}
	publishers.Distance.Store(int64(distance))
	lengths := make([]int, len(w.Publishers))
	for n := range w.Backlog.To {
		lengths[w.Ads[n].Publisher]++
	}
	shortened := 0
	for n, length := range lengths {
		if longestWalk > 0 && time.Duration(length)*distance > longestWalk {
			publishers.All[n].BacklogDistance.Store(int64(longestWalk) / int64(length))
			shortened++
		}
	}
	log.Printf("the longest chain has %d advertisements; -walk shortens the walks of %d chains", lengths[0], shortened)
	return publishers, nil
}

// startFollowed starts the index that the machines follow. Like storetheindex, it has no long poll. The server's Addr has the port
// that was chosen. Each request first calls await.
func startFollowed(publishers *rig.Publishers, addr string, await func()) (*http.Server, error) {
	type provider struct {
		AddrInfo, Publisher peer.AddrInfo
		LastAdvertisement   cid.Cid
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /providers", func(w http.ResponseWriter, _ *http.Request) {
		await()
		var list []provider
		for _, p := range publishers.All {
			info := peer.AddrInfo{ID: p.ID, Addrs: []multiaddr.Multiaddr{p.Addr}}
			list = append(list, provider{info, info, publishers.HeadOf(p)})
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(list) // fails only if the client has disconnected
	})
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	server := &http.Server{Addr: listener.Addr().String(), Handler: mux}
	go func() { _ = server.Serve(listener) }() // returns when the server is closed
	return server, nil
}

// startEmpty starts a process whose handler does nothing. Its latency shows how much of a lookup's latency comes from sharing the CPUs.
func startEmpty(dir string) (*rig.Daemon, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := rig.Command(dir, self)
	cmd.Env = append(cmd.Env, emptyServerEnv+"=1")
	return rig.StartDaemon("the empty server", cmd, filepath.Join(dir, "empty.log"))
}

func serveEmpty() error {
	return http.ListenAndServe(emptyAddr, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
}
