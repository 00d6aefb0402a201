package text

import "testing"

const (
	id = "12D3KooWPjceQrSwdWXPyLLeABRXmuqt69Rg3sBYbU1Nft9HyQ6X"
	ad = "baguqeera2ocl5mgh7zoitqrmfykahhhsgsgl7o53oluagt7ffqvaxxrazjiq"
)

func check(t *testing.T, f func(string) string, in, want string) {
	t.Helper()
	if got := f(in); got != want {
		t.Errorf("%s\nis  %s\nwant %s", in, got, want)
	}
}

func TestErrorsStartWithCause(t *testing.T) {
	const url = "http://10.0.0.7:3104/ipni/v1/ad/head"
	for in, want := range map[string]string{
		"":                   "",
		"connection refused": "connection refused",
		"fetch head of " + id + ": head of " + id + ": fetch: Get \"" + url + "\": dial tcp 10.0.0.7:3104: connect: connection refused": "connection refused (" + url + ")",
		"read status: unavailable: Get \"http://a:3/status\": dial tcp: lookup a on 127.0.0.53:53: no such host":                        "no such host (http://a:3/status)",
		"fetch head of " + id + ": fetch " + url + ": " + url + ": 404 Not Found: 404 page not found":                                   "404 page not found (" + url + ")",
		"fetch " + url + ": Get \"" + url + "\": tls: failed to verify certificate: x509: certificate signed by unknown authority":      "tls: failed to verify certificate: x509: certificate signed by unknown authority (" + url + ")",
		"fetch " + url + ": the answer stalled: 300 bytes in the last 10s, 300 in all":                                                  "the answer stalled: 300 bytes in the last 10s, 300 in all (" + url + ")",
		"given up after 5 attempts since 2026-11-27T03:00:00Z: fetch: Get \"" + url + "\": EOF":                                         "given up after 5 attempts since 2026-11-27T03:00:00Z: EOF (" + url + ")",
		"ad " + ad + " from " + id + ": bad signature: signed by " + id:                                                                 "bad signature: signed by " + id + " (ad " + ad + " from " + id + ")",
		"open /data/store/1: permission denied":                                                                                         "permission denied (open /data/store/1)",
		"head of " + id + ": fetch: Get \"http://a/x\": EOF\nfetch: Get \"http://b/x\": EOF\nfetch: Get \"http://b/x\": EOF":            "EOF (http://a/x); EOF (http://b/x)",
		"redirected to " + url: "redirected to " + url,
	} {
		check(t, Cause, in, want)
	}
}

func TestShortIDsKeepTheirEnds(t *testing.T) {
	check(t, Short, "ad "+ad+" of "+id+", from http://a:3, is applied", "ad bagu…razjiq of 12D3…9HyQ6X, from http://a:3, is applied")
	check(t, Short, "12D3…9HyQ6X is short", "12D3…9HyQ6X is short")
}

func TestSmallRatesHaveNoPrefix(t *testing.T) {
	for in, want := range map[float64]string{0: "0", 0.5702: "0.57", 0.001: "0", 1: "1", 570.2: "570.2", 1234: "1.2 k", 1.5e6: "1.5 M"} {
		if got := Rate(in); got != want {
			t.Errorf("%v is shown as %q, want %q", in, got, want)
		}
	}
}

func TestLongListIsAbbreviated(t *testing.T) {
	for want, list := range map[string][]int{"": nil, "1": {1}, "1; 2": {1, 2}, "1; 2 and 2 more": {1, 2, 3, 4}} {
		if got := Some(list, 2, "; "); got != want {
			t.Errorf("%v: %q, want %q", list, got, want)
		}
	}
}
