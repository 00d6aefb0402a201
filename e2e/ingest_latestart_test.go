package e2e

import (
	"errors"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// TestPublisherDownAtAnnounceIsIndexed makes two publishers announce while their servers are down, and then starts the servers. The one
// that announces again must be indexed promptly. The other must be indexed too, when the indexer retries it.
func TestPublisherDownAtAnnounceIsIndexed(t *testing.T) {
	t.Parallel()
	down, soonest, soon := 5*time.Second, 10*time.Second, time.Minute
	if harness.Soak() {
		down, soon = time.Minute, 5*time.Minute
	}
	p := harness.StartPool(t, harness.WorkDir(t), 1)
	ix := p.Indexers[0]
	again, silent := newDownChain(t, "announces again"), newDownChain(t, "silent")
	for _, c := range []*downChain{again, silent} {
		c.Add("a", harness.Multihashes(c.ID.String(), 20))
		c.Announce(p.Announce)
	}
	harness.Eventually(t, "status says why", func() error {
		r := harness.Command(t, "status", "--publisher", again.ID.String(), "--admin", ix.Admin)
		if r.Code != 0 || !strings.Contains(r.Stdout, "never fetched") || !strings.Contains(r.Stdout, "refused") || !strings.Contains(r.Stdout, "next try") {
			return errors.New(r.Stdout + r.Stderr)
		}
		return nil
	})
	time.Sleep(down)
	again.up()
	silent.up()
	again.Announce(p.Announce)
	harness.Within(t, soonest, "indexed once announced again", func() error { return indexedHead(ix.Ingest, again.Chain) })
	harness.Within(t, soon, "indexed without another announce", func() error { return indexedHead(ix.Ingest, silent.Chain) })
}

func indexedHead(ingest string, c *harness.Chain) error {
	s, err := harness.GetAdStatus(ingest, c.Head)
	if err == nil && !s.Indexed {
		err = errors.New("not indexed")
	}
	return err
}

// downChain is a publisher that is unreachable until up is called.
type downChain struct {
	*harness.Chain
	listen string
}

func newDownChain(t *testing.T, name string) *downChain {
	t.Helper()
	d := &downChain{harness.NewChain(t, name), harness.FreeAddr(t)}
	d.Addr = harness.AddrOf(t, "http://"+d.listen)
	return d
}

func (d *downChain) up() {
	d.T.Helper()
	ln, err := net.Listen("tcp", d.listen)
	if err != nil {
		d.T.Fatal(err)
	}
	srv := &http.Server{Handler: ipnihttp.NewHandler(d.Mem), ReadHeaderTimeout: harness.Patience}
	go func() { _ = srv.Serve(ln) }()
	d.T.Cleanup(func() { _ = srv.Close() })
}
