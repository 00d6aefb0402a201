package text

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"syscall"
	"testing"
)

func TestBriefReducesRequestsToTheirCause(t *testing.T) {
	get := func(err error) error { return &url.Error{Op: "Get", URL: "http://a:1/x", Err: err} }
	refused := get(&net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)})
	for want, err := range map[string]error{
		"ask http://a:1: connection refused; is it running?": fmt.Errorf("ask http://a:1: %w; is it running?", refused),
		"find: connection refused (http://a:1/x)":            fmt.Errorf("find: %w", refused),
		"no such host (http://a:1/x)":                        get(&net.DNSError{Err: "no such host", Name: "a"}),
		"EOF (http://a:1/x)":                                 get(io.EOF),
		"fetch: read: not a request":                         errors.New("fetch: read: not a request"),
	} {
		if got := Brief(err); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
