// Package localuser authenticates the clients of a loopback port by the user that runs them.
//
// The operating system knows who owns the other end of a loopback TCP connection. Linux reports that through sock_diag(7), and other
// systems through lsof. The client sends nothing, so curl and browsers need no setup. A client whose user cannot be determined is refused.
package localuser

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/signpost-index/signpost/internal/network/httpheader"
)

const (
	rootID = 0
	// maxRemembered is the number of accepted connections that need no further check.
	maxRemembered = 256
)

// ErrOtherUser is the cause of all refusals.
var ErrOtherUser = errors.New("this address answers only to the user who owns the data")

var errNoSocket = errors.New("no process on this machine has the connection")

// Users is a set of users of this machine. It is safe for concurrent use.
type Users struct {
	ids      []int
	accepted *lru.Cache[connection, struct{}]
}

// connection identifies a connection even after its ports have been reused, because each one has its own *net.TCPAddr.
type connection struct {
	local  *net.TCPAddr
	remote netip.AddrPort
}

// Owners returns the users who can read this process's data anyway: its own user and root, and those with the given IDs.
func Owners(more ...int) *Users {
	accepted, _ := lru.New[connection, struct{}](maxRemembered) // fails only for a size below 1
	return &Users{ids: append([]int{os.Geteuid(), rootID}, more...), accepted: accepted}
}

// Check returns nil if one of the users has sent r over loopback. Otherwise the error matches ErrOtherUser.
func (u *Users) Check(r *http.Request) error {
	local, isTCP := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	remote, err := netip.ParseAddrPort(r.RemoteAddr)
	if !isTCP || err != nil || !remote.Addr().IsLoopback() {
		return fmt.Errorf("%w, and only on loopback", ErrOtherUser)
	}
	conn := connection{local, remote}
	if _, ok := u.accepted.Get(conn); ok {
		return nil
	}
	id, err := socketOwner(context.WithoutCancel(r.Context()), unmap(remote), unmap(local.AddrPort()))
	if err != nil {
		return fmt.Errorf("%w, and the caller's user is unknown (%w)", ErrOtherUser, err)
	}
	if !slices.Contains(u.ids, id) {
		return fmt.Errorf("%w, not to user ID %d", ErrOtherUser, id)
	}
	u.accepted.Add(conn, struct{}{})
	return nil
}

// Guard wraps h so that other callers get 403. The body ends with the remedy.
func (u *Users) Guard(h http.Handler, remedy string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := u.Check(r); err != nil {
			w.Header().Set(httpheader.ErrorKind, httpheader.KindOtherUser)
			http.Error(w, err.Error()+": "+remedy, http.StatusForbidden)
			return
		}
		h.ServeHTTP(w, r)
	})
}

func unmap(a netip.AddrPort) netip.AddrPort { return netip.AddrPortFrom(a.Addr().Unmap(), a.Port()) }
