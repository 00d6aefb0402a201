// Package httpdate formats the current time for HTTP headers.
package httpdate

import (
	"net/http"
	"sync/atomic"
	"time"
)

type date struct {
	second int64
	text   string
}

var last atomic.Pointer[date]

// Now returns the current time in [http.TimeFormat]. It formats the time only once per second.
func Now() string {
	now := time.Now()
	d := last.Load()
	if d == nil || d.second != now.Unix() {
		d = &date{now.Unix(), now.UTC().Format(http.TimeFormat)}
		last.Store(d)
	}
	return d.text
}
