package e2e

import (
	"errors"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/ingest/ipnisync"
)

// TestPublisherDownAtAnnounceIsIndexed makes two publishers announce while their servers are down, and then starts the servers. The one
// that announces again must be indexed promptly. The other must be indexed too, when the indexer retries it.
func TestPublisherDownAtAnnounceIsIndexed(t *testing.T) {
	t.Parallel()
	down, soonest, soon := 5*time.Second, 10*time.Second, time.Minute
	if soak() {
		down, soon = time.Minute, 5*time.Minute
	}
	p := startPool(t, workDir(t), 1)
	ix := p.indexers[0]
	again, silent := newDownChain(t, "announces again"), newDownChain(t, "silent")
	for _, c := range []*downChain{again, silent} {
		c.add("a", multihashes(c.id.String(), 20))
		c.announce(p.announce)
	}
	eventually(t, "status says why", func() error {
		r := command(t, "status", "--publisher", again.id.String(), "--admin", ix.Admin)
		if r.code != 0 || !strings.Contains(r.stdout, "never fetched") || !strings.Contains(r.stdout, "refused") || !strings.Contains(r.stdout, "next try") {
			return errors.New(r.stdout + r.stderr)
		}
		return nil
	})
	time.Sleep(down)
	again.up()
	silent.up()
	again.announce(p.announce)
	within(t, soonest, "indexed once announced again", func() error { return indexedHead(ix.Ingest, again.chain) })
	within(t, soon, "indexed without another announce", func() error { return indexedHead(ix.Ingest, silent.chain) })
}

func indexedHead(ingest string, c *chain) error {
	s, err := getAdStatus(ingest, c.head)
	if err == nil && !s.Indexed {
		err = errors.New("not indexed")
	}
	return err
}

// downChain is a publisher that is unreachable until up is called.
type downChain struct {
	*chain
	listen string
}

func newDownChain(t *testing.T, name string) *downChain {
	t.Helper()
	d := &downChain{newChain(t, name), freeAddr(t)}
	d.addr = addrOf(t, "http://"+d.listen)
	return d
}

func (d *downChain) up() {
	d.t.Helper()
	ln, err := net.Listen("tcp", d.listen)
	if err != nil {
		d.t.Fatal(err)
	}
	srv := &http.Server{Handler: ipnisync.NewHandler(d.mem), ReadHeaderTimeout: patience}
	go func() { _ = srv.Serve(ln) }()
	d.t.Cleanup(func() { _ = srv.Close() })
}
