package text

import (
	"errors"
	"net"
	"net/url"
	"strings"
	"syscall"
)

// Brief returns the message of err, in which a failed HTTP request is reduced to its root cause, such as "connection refused". The
// request's URL follows in parentheses, unless the message already names the server.
func Brief(err error) string {
	request, ok := errors.AsType[*url.Error](err)
	if !ok || request.Op == "parse" {
		return err.Error()
	}
	before, after, ok := strings.Cut(err.Error(), request.Error())
	if !ok {
		return err.Error() // a wrapper has its own description of the request
	}
	cause := request.Err.Error()
	if lookup, ok := errors.AsType[*net.DNSError](request); ok {
		cause = lookup.Err
	} else if errno, ok := errors.AsType[syscall.Errno](request); ok {
		cause = errno.Error()
	}
	if u, err := url.Parse(request.URL); err != nil || !strings.Contains(before+cause, u.Scheme+"://"+u.Host) {
		cause += " (" + request.URL + ")"
	}
	return before + cause + after
}
