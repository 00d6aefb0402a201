// Package ownertest creates requests that package localuser accepts, for tests that call a handler directly.
package ownertest

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
)

// NewRequest is like httptest.NewRequest, but the request has the addresses of a loopback connection of this process.
func NewRequest(method, target string, body io.Reader) *http.Request {
	server, _ := connection()
	ctx := context.WithValue(context.Background(), http.LocalAddrContextKey, server.LocalAddr())
	r := httptest.NewRequestWithContext(ctx, method, target, body)
	r.RemoteAddr = server.RemoteAddr().String()
	return r
}

// connection returns both ends of a connection that stays open until the process exits.
var connection = sync.OnceValues(func() (server, client net.Conn) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	defer ln.Close()
	if client, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		panic(err)
	}
	if server, err = ln.Accept(); err != nil {
		panic(err)
	}
	return server, client
})
