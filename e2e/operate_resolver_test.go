package e2e

import (
	"fmt"
	"net"
	"net/url"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// serveLoopbackName starts a DNS server that resolves one name to 127.0.0.1, and returns its address.
func serveLoopbackName(t *testing.T, name string) string {
	t.Helper()
	conn, err := net.ListenPacket("udp", harness.AnyPort)
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	t.Cleanup(func() {
		_ = conn.Close()
		<-ended
	})
	go func() {
		defer close(ended)
		packet := make([]byte, 1<<16)
		for {
			size, from, err := conn.ReadFrom(packet)
			if err != nil {
				return
			}
			var m dnsmessage.Message
			if m.Unpack(packet[:size]) != nil || len(m.Questions) != 1 {
				continue
			}
			m.Response = true
			m.Authoritative = true
			m.Additionals = nil
			if q := m.Questions[0]; q.Name.String() != name+"." {
				m.RCode = dnsmessage.RCodeNameError
			} else if q.Type == dnsmessage.TypeA {
				m.Answers = []dnsmessage.Resource{{
					Header: dnsmessage.ResourceHeader{Name: q.Name, Type: q.Type, Class: q.Class, TTL: 1},
					Body:   &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}},
				}}
			}
			if response, err := m.Pack(); err == nil {
				_, _ = conn.WriteTo(response, from) // fails only if the client has stopped waiting
			}
		}
	}()
	return conn.LocalAddr().String()
}

// TestResolverFlagSelectsTheDNSServer checks that the assigner and the frontend resolve indexer names with the server given by
// --resolver. Package sim tests what happens when the resolved addresses change.
func TestResolverFlagSelectsTheDNSServer(t *testing.T) {
	t.Parallel()
	const name = "indexers.test"
	dir, resolver := harness.WorkDir(t), serveLoopbackName(t, name)
	ix := harness.StartIndexer(t, dir, "indexer", "--assigned-only")
	port := func(base string) string { return (&url.URL{Host: harness.HostPort(base)}).Port() }
	line := fmt.Sprintf("dns=%s find-port=%s ingest-port=%s admin-port=%s", name, port(ix.Find), port(ix.Ingest), port(ix.Admin))
	p := &harness.Pool{Dir: dir, Indexers: []*harness.Indexer{ix}, File: harness.WritePoolLines(t, dir, line)}
	p.StartAssigner(t, harness.AnyPort, "--resolver", resolver)
	p.Frontend = harness.Spawn(t, dir, "frontend", "frontend", "--listen", harness.AnyPort, "--pool", p.File,
		"--resolver", resolver).AwaitReady().HTTP
	harness.Eventually(t, "the indexer is in the pool", func() error { return stateIs(p, ix, assigner.StateActive) })
	b := harness.NewLedger(t, "behind a name")
	b.Publish(8)
	b.Announce(p.Announce)
	p.MustEnd(t, b)
}
