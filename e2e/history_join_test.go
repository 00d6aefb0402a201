package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// joinOrigins are the ways in which an indexer can have got content before it joins the pool.
var joinOrigins = []string{"standalone", "frozen", "import", "import-without-position"}

// joinWithContent adds an indexer that already has content to the pool. It has the chain of a publisher
// that the pool may know as well, with one record that was never announced to the pool. It also has the
// chain of a new publisher, of which the pool can learn only from this indexer.
func (w *world) joinWithContent(name string, known *worldPublisher, origin string) string {
	if w.members[name] != nil {
		return "-"
	}
	w.startPublisher("of-" + name)
	own := w.publishers["of-"+name]
	for range 4 { // the fourth record belongs to a provider that all publishers share
		w.put(own, 20)
	}
	w.change(own, own.records[0], true)
	publishers := []*worldPublisher{own}
	if known.at.Load() && !known.gone {
		w.put(known, 20)
		publishers = append(publishers, known)
	}

	var ix *indexer
	if strings.HasPrefix(origin, "import") {
		for _, p := range publishers {
			w.importChain(filepath.Join(w.dir, name), p, origin == "import")
		}
		ix = w.startIndexer(name, "--assigned-only")
	} else {
		ix = w.startIndexer(name)
		for _, p := range publishers {
			p.announce(ix.Ingest)
			untilDone(w.trial, ix.Ingest, p.chain)
		}
		if origin == "frozen" {
			commandOK(w.trial, "freeze", "--admin", ix.Admin)
		}
		ix.stop()
		ix.extra = append(ix.extra, "--assigned-only")
		ix.restart()
	}
	w.addMember(name, ix).frozen = origin == "frozen"
	said := w.operator(append([]string{"add"}, strings.Fields(poolLine(ix))...)...)
	w.calm = time.Now()
	w.joinedWithContent = w.calm
	within(w.trial, patience, "all frontends find the content of "+name, func() error {
		for _, frontend := range w.informedFrontends() {
			r := own.records[1]
			answers, err := look(w.Context(), w.frontends[frontend].url(), []*record{r})
			if err != nil {
				return err
			}
			if answers[r].found < len(r.mhs) {
				return fmt.Errorf("frontend %s: %s", frontend, answers[r])
			}
		}
		return nil
	})
	return said
}

// importChain imports the current records of a publisher into a data directory.
func (w *world) importChain(dir string, p *worldPublisher, withPosition bool) {
	var records []importedRecord
	for _, r := range p.records {
		if r.withdrawn || r.orphan {
			continue
		}
		providerText, _, _ := strings.Cut(r.key, " ")
		provider, err := peer.Decode(providerText)
		if err != nil {
			w.Fatal(err)
		}
		records = append(records, importedRecord{provider, r.name, r.metadata, r.mhs})
	}
	mark := cid.Undef
	if withPosition {
		mark = p.head
	}
	importRecords(w.trial, dir, w.secret, p.chain, mark, records...)
}
