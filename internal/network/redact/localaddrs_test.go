package redact

import (
	"errors"
	"testing"
)

func TestLocalAddrsKeepsOnlyTheRemoteAddress(t *testing.T) {
	for text, want := range map[string]string{
		"head: read tcp 10.0.0.5:4312->192.0.2.1:80: read: connection reset":                 "head: read tcp 192.0.2.1:80: read: connection reset",
		"write tcp [fd00::5]:4312->[2001:db8::1]:80: broken pipe":                            "write tcp [2001:db8::1]:80: broken pipe",
		"dial tcp: lookup a.example on 10.96.0.10:53: no such host":                          "dial tcp: lookup a.example: no such host",
		"lookup a.example on 10.96.0.10:53: read udp 10.0.0.5:9->10.96.0.10:53: i/o timeout": "lookup a.example: i/o timeout",
		"dial tcp 192.0.2.1:80: connect: connection refused":                                 "dial tcp 192.0.2.1:80: connect: connection refused",
	} {
		cause := errors.New(text)
		if got := LocalAddrs(cause); got.Error() != want || !errors.Is(got, cause) {
			t.Errorf("got %q, want %q with its cause", got, want)
		}
	}
}
