package e2e

import (
	"net/http"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// publisherFaults maps each fault to the HTTP handler that a publisher uses once the fault starts. If the handler is nil, the publisher
// keeps serving the blocks that it has, and only the entries of its new advertisement are missing.
var publisherFaults = map[string]http.HandlerFunc{
	"dies with a backlog": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	"serves garbage":      func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("not the requested block")) },
	"loses its entries":   nil,
}

// addFaultyPublisher adds a publisher with two advertisements. The first is indexed normally, and the load keeps looking up its content.
// The second can never be indexed.
//
// The publisher becomes faulty once both of its owners have indexed the first advertisement, and is equally faulty for all indexers. Faults
// that leave the replicas with different content are tested in package assigner/internal/plansim.
func (l *checkedLoad) addFaultyPublisher(name string, fault http.HandlerFunc) {
	p := l.pool.(*redundantPool)
	b := harness.NewLedger(p.T, name)
	honest := ipnihttp.NewHandler(b.Mem)
	var faulty atomic.Bool
	b.Addr = harness.AddrOf(p.T, p.publishers.Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if faulty.Load() && fault != nil {
			fault(w, r)
			return
		}
		honest.ServeHTTP(w, r)
	})))
	announceHead := func() {
		if err := message.NewSender(p.publishers.Client).Send(p.T.Context(), p.announceURLs()[0], b.Announced()); err != nil {
			p.T.Fatal(err)
		}
	}

	l.extend(b)
	announceHead()
	p.awaitReplicas(b)
	published := time.Now()
	harness.Eventually(p.T, "the publisher that "+name+" is indexed", func() error { return l.checkIndexed(published) })

	faulty.Store(true)
	b.Push(b.Ad("unavailable", cid.NewCidV1(cid.DagJSON, harness.Multihashes("lost entries", 1)[0])))
	announceHead()
}
