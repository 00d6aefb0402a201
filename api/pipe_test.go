package api_test

import (
	"context"
	"net"
	"net/http"
	"testing"
)

// pipeListener accepts in-memory connections until its context ends.
type pipeListener struct {
	ctx    context.Context
	cancel context.CancelFunc
	conns  chan net.Conn
}

func (l pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (l pipeListener) Close() error {
	l.cancel()
	return nil
}

func (pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

func (l pipeListener) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	context.AfterFunc(l.ctx, func() { _ = client.Close() })
	select {
	case l.conns <- server:
		return client, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// serveInMemory serves h until the test ends, and returns a client that sends all requests to it. It works in a synctest bubble.
func serveInMemory(t *testing.T, h http.Handler) *http.Client {
	ctx, cancel := context.WithCancel(t.Context())
	l := pipeListener{ctx, cancel, make(chan net.Conn)}
	go func() { _ = http.Serve(l, h) }()
	return &http.Client{Transport: &http.Transport{DialContext: l.dial}}
}
