package localuser

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
)

// connect returns a request as a server would receive it over a new loopback connection, and the client's end of that connection.
func connect(t *testing.T, listen, dial string) (*http.Request, net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", net.JoinHostPort(listen, "0"))
	if err != nil {
		t.Skipf("this machine lacks the address: %v", err)
	}
	defer ln.Close()
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	client, err := net.Dial("tcp", net.JoinHostPort(dial, port))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	server, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
	ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, server.LocalAddr())
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)
	r.RemoteAddr = server.RemoteAddr().String()
	return r, client
}

func TestOnlyListedUsersAreAccepted(t *testing.T) {
	for _, c := range []struct{ name, listen, dial string }{
		{"IPv4", "127.0.0.1", "127.0.0.1"}, {"IPv6", "::1", "::1"}, {"IPv4 at a dual-stack listener", "::", "127.0.0.1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, _ := connect(t, c.listen, c.dial)
			if err := Owners().Check(r); err != nil {
				t.Errorf("this process's own connection: got %v, want no error", err)
			}
			others := Owners()
			others.ids = []int{os.Geteuid() + 1}
			if err := others.Check(r); !errors.Is(err, ErrOtherUser) {
				t.Errorf("a user who is not listed: got %v, want ErrOtherUser", err)
			}
		})
	}
}

// The kernel reports root as the owner of a closed socket.
func TestCallerThatHasClosedItsSocketIsRefused(t *testing.T) {
	r, client := connect(t, "127.0.0.1", "127.0.0.1")
	if err := client.Close(); err != nil {
		t.Fatal(err)
	}
	if err := Owners().Check(r); !errors.Is(err, ErrOtherUser) {
		t.Errorf("got %v, want ErrOtherUser", err)
	}
}

func TestUnknownCallersAreRefused(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	for name, remote := range map[string]string{
		"another machine": "192.0.2.1:1234", "no address": "pipe", "the port of an owner's listener": ln.Addr().String(),
	} {
		r, _ := connect(t, "127.0.0.1", "127.0.0.1")
		r.RemoteAddr = remote
		if err := Owners().Check(r); !errors.Is(err, ErrOtherUser) {
			t.Errorf("%s: got %v, want ErrOtherUser", name, err)
		}
	}
}
