package interop

import (
	"context"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"testing"

	"github.com/ipni/relayx"
)

// TestImportFromRelayx runs a real storetheindex that stores its index in relayx, a remote storage server. The test stops both and imports
// the index. Signpost must then return the same results as storetheindex did.
func TestImportFromRelayx(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0") // pick a free port here, because relayx does not report a port that it chooses
	if err != nil {
		t.Fatal(err)
	}
	addr, index := ln.Addr().String(), workDir(t)
	server := &keeping{t: t, cmd: theirs(t, "relayx", index, "serve", "--delegate", "pebble", "--pebblePath", index, "--listen", addr)}
	ln.Close()
	startTheirs(t, 0, server.cmd)
	url := "http://" + addr + "/ipni/v0/relay"
	store, err := relayx.NewClient(relayx.WithServerAddr(url))
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "relayx serves", func(context.Context) error {
		_, _, err := store.Get(multihashes("nobody has this", 1)[0])
		return err
	})
	from := newKeeping(t)
	from.stop()
	configure(t, filepath.Join(from.home, "config"), "Indexer", map[string]any{"ValueStoreType": "relayx", "RelayX": map[string]string{"ServerAddr": url}})
	from.start()

	pub := startChain(t)
	kept, removed, last := multihashes("relayx kept", 1200), multihashes("relayx removed", 300), multihashes("relayx last", 10)
	pub.put("kept", kept, overGateway)
	pub.put("removed", removed, overBitswap)
	pub.remove("removed")
	pub.put("last", last, overBitswap)
	// This relayx loses its last writes when it stops, so end the chain with content that the test does not compare.
	padding := multihashes("relayx padding", 3000)
	ad := pub.put("padding", padding, overBitswap)
	pub.tell(from.ready, ad)
	waitIndexed(t, findClient(t, from.Find), pub.id, ad)
	all := slices.Concat(kept, removed, last)
	var want map[string]string
	eventually(t, "storetheindex has it all", func(context.Context) error {
		if want = answers(t, findClient(t, from.Find), all); len(want) != len(kept)+len(last) || len(answers(t, findClient(t, from.Find), padding[len(padding)-1:])) == 0 {
			return fmt.Errorf("%d multihashes are found", len(want))
		}
		return nil
	})
	from.stop()
	server.stop()

	importing, serving := typed(t, from.home, filepath.Join(workDir(t), "data"))
	t.Logf("%s", tell(t, append(importing, "--relayx", index)...))
	_, to := startDaemon(t, append(serving, "--freeze-at", "-1",
		"--listen-find", "127.0.0.1:0", "--listen-ingest", "127.0.0.1:0", "--listen-admin", "127.0.0.1:0", "--listen-p2p", "none")...)
	if got := answers(t, findClient(t, to.Find), all); !maps.Equal(got, want) {
		t.Errorf("%d multihashes are found, and %d were; or the answers differ", len(got), len(want))
	}
}
