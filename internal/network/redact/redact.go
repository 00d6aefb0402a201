// Package redact keeps the addresses of a pool's machines out of the error messages that its clients get.
package redact

import (
	"errors"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/signpost-index/signpost/internal/base/text"
)

// Indexers lists the names of indexers that did not respond. It replaces those that contain an address with their number, and keeps
// descriptions such as "lost indexer ID".
func Indexers(names []string) string {
	shown := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return strings.ContainsAny(name, ".:") })
	if hidden := len(names) - len(shown); hidden > 0 {
		shown = slices.Insert(shown, 0, text.Count(hidden, "indexer"))
	}
	return text.Some(shown, maxNames, ", ")
}

const maxNames = 10

// ownAddress matches the addresses of this machine's network in the errors of package net: the local end of a connection, and the DNS
// server. The submatches are the text to keep.
var ownAddress = regexp.MustCompile(`((?:tcp|udp)[46]? )\S+->|(lookup \S+) on \S+(: )(?:(?:read|write|dial) (?:tcp|udp) \S+ )?`)

// LocalAddrs returns an error like err, whose message lacks this machine's own address and that of its DNS server. Errors from
// publishers are public.
func LocalAddrs(err error) error {
	if err == nil || !ownAddress.MatchString(err.Error()) {
		return err
	}
	return withoutLocalAddrs{err}
}

type withoutLocalAddrs struct{ cause error }

func (e withoutLocalAddrs) Error() string {
	return ownAddress.ReplaceAllString(e.cause.Error(), "$1$2$3")
}
func (e withoutLocalAddrs) Unwrap() error { return e.cause }

// ReadError returns the message of an error from reading a request, without the addresses of the connection. Behind a load balancer,
// both are internal.
func ReadError(err error) string {
	if failed, ok := errors.AsType[*net.OpError](err); ok {
		return strings.Replace(err.Error(), failed.Error(), failed.Err.Error(), 1)
	}
	return err.Error()
}
