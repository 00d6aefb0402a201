package monitor

import (
	"testing"

	"github.com/signpost-index/signpost/internal/features/poolpage"
)

func TestAnonymousTextsHaveNoAddressesOrCommands(t *testing.T) {
	v := newAnonymousView(&poolpage.Pool{Nodes: []poolpage.Node{
		{Name: "a.example:3002", Admin: "http://a.example:3002"},
		{Name: "[2001:db8::1]:3002", Admin: "https://[2001:db8::1]:3002"},
		{Name: "b.example", Admin: "https://b.example"},
	}})
	for in, want := range map[string]string{
		"a.example:3002 is down":                        "indexer 1 is down",
		"from [2001:db8::1]:3002 to b.example.":         "from indexer 2 to indexer 3.",
		"a.example:30021 has left":                      "[address] has left",
		`Get "http://u:p@old.example/node": EOF`:        `Get "[address]": EOF`,
		"http://a.example:3002/signpost/v1/node: EOF":   "indexer 1: EOF",
		"dial tcp 192.0.2.1:3002: connection refused":   "dial tcp [address]: connection refused",
		"down; run signpost pool list; at 12:30:05":     "down; at 12:30:05",
		"not a member: restart it with --assigned-only": "not a member",
		"1.5 GiB are free at 3 MiB/s":                   "1.5 GiB are free at 3 MiB/s",
	} {
		if got := anonymousCopy(v, poolpage.Event{Text: in}).Text; got != want {
			t.Errorf("%q: got %q, want %q", in, got, want)
		}
	}
	const ofPublisher = "http://publisher.example:3104/ipni/v1/ad/head: 404"
	if got := anonymousCopy(v, poolpage.Publisher{LastError: ofPublisher}).LastError; got != ofPublisher {
		t.Errorf("got the publisher's error %q, want %q", got, ofPublisher)
	}
}
