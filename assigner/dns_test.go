package assigner

import (
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/net/dns/dnsmessage"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/members"
)

// serveDNS runs a DNS server for records until the test ends, and returns its address.
func serveDNS(t *testing.T, records map[string][]dnsmessage.ResourceBody) string {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	t.Cleanup(func() { _ = conn.Close(); <-ended })
	go func() {
		defer close(ended)
		b := make([]byte, 1<<16)
		for {
			n, from, err := conn.ReadFrom(b)
			if err != nil {
				return
			}
			var m dnsmessage.Message
			if m.Unpack(b[:n]) != nil || len(m.Questions) != 1 {
				continue
			}
			if out, err := answerDNS(m, records).Pack(); err == nil {
				_, _ = conn.WriteTo(out, from) // fails only if the client has gone
			}
		}
	}()
	return conn.LocalAddr().String()
}

func answerDNS(m dnsmessage.Message, records map[string][]dnsmessage.ResourceBody) *dnsmessage.Message {
	q := m.Questions[0]
	m.Header.Response, m.Header.Authoritative, m.Additionals = true, true, nil
	bodies, known := records[strings.ToLower(q.Name.String())]
	if !known {
		m.Header.RCode = dnsmessage.RCodeNameError
	}
	for _, body := range bodies {
		var kind dnsmessage.Type
		switch body.(type) {
		case *dnsmessage.AResource:
			kind = dnsmessage.TypeA
		case *dnsmessage.AAAAResource:
			kind = dnsmessage.TypeAAAA
		case *dnsmessage.SRVResource:
			kind = dnsmessage.TypeSRV
		}
		if kind == q.Type {
			m.Answers = append(m.Answers, dnsmessage.Resource{Header: dnsmessage.ResourceHeader{Name: q.Name, Type: kind, Class: q.Class, TTL: 1}, Body: body})
		}
	}
	return &m
}

func srvRecord(target string, port int) *dnsmessage.SRVResource {
	return &dnsmessage.SRVResource{Target: dnsmessage.MustNewName(target), Port: uint16(port)}
}

func poolLine(t *testing.T, text string) admin.PoolLine { return poolLines(t, text)[0] }

func poolLines(t *testing.T, text string) []admin.PoolLine {
	t.Helper()
	lines, err := admin.ParsePoolLines(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	return lines
}

func TestDNSUsesConfiguredServer(t *testing.T) {
	addr := serveDNS(t, map[string][]dnsmessage.ResourceBody{
		"p.test.": {&dnsmessage.AResource{A: [4]byte{10, 0, 0, 2}}, &dnsmessage.AResource{A: [4]byte{10, 0, 0, 1}}, &dnsmessage.AAAAResource{AAAA: [16]byte{0xfd, 15: 1}}},
		"s.test.": {srvRecord("p.test.", 7), srvRecord("gone.test.", 8)},
	})
	resolver, err := members.NewResolver(addr, nil)
	if err != nil {
		t.Fatal(err)
	}
	known := members.Names{Ask: resolver, Note: func(string, error) {}, Keep: func(admin.PoolMember, time.Duration) bool { return false }}
	const names = "dns=p.test find-port=1 ingest-port=2 admin-port=3\nsrv=s.test find-port=1 ingest-port=2\ndns=gone.test find-port=1 ingest-port=2 admin-port=3\n"
	for lines, want := range map[string]string{
		names: "http://10.0.0.1:3 http://10.0.0.2:3 http://[fd00::1]:3 http://10.0.0.1:7",
		// The added line names p.test directly, so it replaces the three members that dns=p.test resolves to.
		names + "find=p.test:1 ingest=p.test:2 admin=p.test:3": "http://10.0.0.1:7 http://p.test:3",
	} {
		errs := known.LookUp(t.Context(), poolLines(t, lines))
		var got []string
		for _, m := range known.Members(poolLines(t, lines)) {
			got = append(got, m.Admin)
		}
		if strings.Join(got, " ") != want || len(errs) != 1 || errs["gone.test"] == nil || !strings.Contains(errs["gone.test"].Error(), addr) {
			t.Errorf("got %v, %v; want %s", got, errs, want)
		}
	}
	if _, err := members.NewResolver("nowhere", nil); err == nil {
		t.Error("a resolver without port is taken")
	}
}

// TestDNSPoolIsResolvedAtStart checks that indexers that are discovered through DNS get publishers like any others.
func TestDNSPoolIsResolvedAtStart(t *testing.T) {
	c := newCluster(t, 2, "")
	port := func(i int) int {
		_, text, err := net.SplitHostPort(strings.TrimPrefix(c.members[i].Admin, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		n, err := net.LookupPort("tcp", text)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	addr := serveDNS(t, map[string][]dnsmessage.ResourceBody{
		"s.test.": {srvRecord("host.test.", port(0)), srvRecord("host.test.", port(1))}, "host.test.": {&dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}}}})
	file := filepath.Join(t.TempDir(), "pool")
	writeFile(t, file, "srv=s.test find-port=1 ingest-port=2\n")
	a, _ := run(t, Config{Replication: 2, PollInterval: 50 * time.Millisecond, Operating: Operating{PoolFile: file, Resolver: addr}})
	publisher := realID(t, 11)
	if err := a.announces.Hear(t.Context(), announceOf(publisher, "h")); err != nil { // delivery fails, because nothing listens on port 2
		t.Fatal(err)
	}
	await(t, c.fakes, "both have the publisher", func() bool {
		n := 0
		for _, f := range c.fakes {
			f.set(func() { n += len(f.assigned) })
		}
		return n == 2
	})
}

// TestDNSIndexerAtTwoAddressesCountsOnce checks that an indexer that is listed twice gets each publisher once, and that the assigner does
// not wait for its second address.
func TestDNSIndexerAtTwoAddressesCountsOnce(t *testing.T) {
	c := newCluster(t, 1, "")
	other := c.members[0]
	other.Find = "http://elsewhere.example"
	other.Admin = strings.Replace(other.Admin, "127.0.0.1", "localhost", 1)
	other.Ingest = strings.Replace(other.Ingest, "127.0.0.1", "localhost", 1)
	a, stop := run(t, Config{PollInterval: 50 * time.Millisecond, Members: append([]admin.PoolMember{other}, c.members...)})
	send(t, a, []peer.ID{realID(t, 11), realID(t, 12)}, "h")
	await(t, c.fakes, "assigned and announced", func() bool { return len(holders(c.fakes, "h")) == 2 })
	stop()
	if n := len(c.fakes[0].did); n != 2 {
		t.Errorf("%d steps for 2 publishers: %v", n, c.fakes[0].did)
	}
}
