// Package standin lets a temporary server answer on a port until the server for which it was opened is ready. Without one, the kernel
// accepts connections that nobody responds to, and clients hang.
package standin

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Listener is a TCP listener whose connections go to the stand-in until TakeOver or Accept is called. No connection is lost at that
// moment. It is safe for concurrent use.
type Listener struct {
	*net.TCPListener
	once      sync.Once
	takenOver atomic.Bool
	accepting sync.Mutex // held while the stand-in waits for a connection
}

// Accept calls TakeOver, and returns the next connection.
func (l *Listener) Accept() (net.Conn, error) {
	l.TakeOver()
	return l.TCPListener.Accept()
}

// TakeOver reserves all further connections for Accept. The stand-in keeps those that it has.
func (l *Listener) TakeOver() {
	l.once.Do(func() {
		l.takenOver.Store(true)
		// The deadline interrupts the stand-in. Setting it fails only if the listener is closed, which has the same effect.
		_ = l.SetDeadline(time.Unix(1, 0))
		l.accepting.Lock()
		defer l.accepting.Unlock()
		_ = l.SetDeadline(time.Time{})
	})
}

// StandIn returns the listener for the temporary server. Closing it calls TakeOver, and leaves the port open.
func (l *Listener) StandIn() net.Listener { return &standIn{port: l, closed: make(chan struct{})} }

type standIn struct {
	port   *Listener
	once   sync.Once
	closed chan struct{}
}

// Accept blocks after the takeover instead of failing, because its server would otherwise abort the requests that it has.
func (s *standIn) Accept() (net.Conn, error) {
	if conn, err := s.acceptUntilTakeover(); conn != nil || !s.port.takenOver.Load() {
		return conn, err
	}
	<-s.closed
	return nil, net.ErrClosed
}

func (s *standIn) acceptUntilTakeover() (net.Conn, error) {
	s.port.accepting.Lock()
	defer s.port.accepting.Unlock()
	if s.port.takenOver.Load() {
		return nil, net.ErrClosed
	}
	return s.port.TCPListener.Accept()
}

func (s *standIn) Close() error {
	s.port.TakeOver()
	s.once.Do(func() { close(s.closed) })
	return nil
}

func (s *standIn) Addr() net.Addr { return s.port.Addr() }
