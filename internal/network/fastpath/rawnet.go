package fastpath

import (
	"context"
	"net"

	"github.com/signpost-index/signpost/internal/network/mount"
)

// RawListener returns a listener that applies [RawConn] to the connections of ln, if it has any.
func RawListener(ln net.Listener) net.Listener {
	if _, shared := ln.(mount.Listener); shared {
		return ln
	}
	return rawListener{ln}
}

type rawListener struct{ net.Listener }

func (l rawListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return RawConn(conn), err
}

// DialFunc is the type of net.Dialer.DialContext.
type DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// RawDial returns a dial function that applies [RawConn] to the connections of dial.
func RawDial(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		return RawConn(conn), err
	}
}
