package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
)

// sharer is a provider that runs signpost publish.
type sharer struct {
	*process
	listen  string
	by      *worldPublisher // stands for it in records
	records map[string]*record
	unheard bool // its announce may be lost with an assigner
}

// share has the provider publish one more file.
func (w *world) share() string {
	if w.sharer == nil {
		by := &worldPublisher{name: "files", at: new(atomic.Bool)}
		by.at.Store(true)
		w.sharer = &sharer{listen: freeAddr(w.trial), by: by, records: make(map[string]*record)}
	}
	file := filepath.Join(w.dir, fmt.Sprint("file-", len(w.sharer.records)+1))
	if err := os.WriteFile(file, []byte("the content of "+filepath.Base(file)), 0o600); err != nil {
		w.Fatal(err)
	}
	w.runSharer(file)
	id, err := peer.Decode(w.sharer.event("serving")["id"].(string))
	if err != nil {
		w.Fatal(err)
	}
	e := w.sharer.event("added")
	root, err := cid.Decode(e["roots"].([]any)[0].(string))
	if err != nil {
		w.Fatal(err)
	}
	r := &record{
		by: w.sharer.by, name: filepath.Base(file), key: recordKey(id.String(), unbase64(w.trial, e["context"].(string))),
		mhs: []multihash.Multihash{root.Hash()}, metadata: bitswap, since: time.Now(), foundAt: make(map[string]bool),
	}
	w.sharer.records[file], w.records = r, append(w.records, r)
	return r.name
}

// unshare has the provider remove the first file that is still published.
func (w *world) unshare() string {
	if w.sharer == nil {
		return "-"
	}
	for _, file := range sortedNames(w.sharer.records) {
		if r := w.sharer.records[file]; !r.withdrawn {
			w.runSharer("--remove", file)
			w.sharer.event("serving")
			r.withdrawn, r.since = true, time.Now()
			return r.name
		}
	}
	return "-"
}

// runSharer starts signpost publish anew. It goes on with its chain, and serves.
func (w *world) runSharer(args ...string) {
	s := w.sharer
	s.unheard = false
	if s.process != nil && s.running() {
		s.stop()
	}
	args = append([]string{"--metadata", "bitswap"}, args...)
	args = publishArgs(filepath.Join(w.dir, "publish"), s.listen, w.active().announce, "none", args...)
	s.process = spawn(w.trial, w.dir, "publish", args...)
}
