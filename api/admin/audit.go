package admin

import (
	"cmp"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/felixge/httpsnoop"
	"golang.org/x/time/rate"
	"gopkg.in/natefinch/lumberjack.v2"

	"github.com/signpost-index/signpost/internal/cluster/roleops"
)

// Audit logs the admin requests that require MayAct and those that were refused, with their caller and outcome. A nil
// *Audit logs nothing. It is safe for concurrent use.
type Audit struct {
	log     *slog.Logger // writes to both the daemon's log and the audit file
	refuses *rate.Limiter
	closer  io.Closer
}

const (
	auditMegabytes = 16
	auditFiles     = 8 // rotated files, in addition to the current one
	// refusedPerSecond limits the rate at which refused requests are logged, so that unauthenticated clients cannot
	// fill the disk.
	refusedPerSecond = 5
)

// OpenAudit returns an Audit that writes to log. If file is not empty, it also appends a line of JSON to that file for
// each request. The file is rotated at 16 MiB, and the last 8 rotated files are kept.
func OpenAudit(file string, log *slog.Logger) (*Audit, error) {
	a := &Audit{log: cmp.Or(log, slog.New(slog.DiscardHandler)), refuses: rate.NewLimiter(refusedPerSecond, 10*refusedPerSecond)}
	if file == "" {
		return a, nil
	}
	w := &lumberjack.Logger{Filename: file, MaxSize: auditMegabytes, MaxBackups: auditFiles}
	if _, err := w.Write(nil); err != nil { // check that the file can be opened
		return nil, err
	}
	everything := slog.NewJSONHandler(w, &slog.HandlerOptions{Level: slog.LevelDebug})
	a.log, a.closer = slog.New(slog.NewMultiHandler(a.log.Handler(), everything)), w
	return a, nil
}

// Close closes the file.
func (a *Audit) Close() error {
	if a == nil || a.closer == nil {
		return nil
	}
	return a.closer.Close()
}

func (a *Audit) write(level slog.Level, r *http.Request, text string, attrs ...any) {
	if a.log != nil { // nil in the zero Audit
		a.log.Log(r.Context(), level, text, append(attrs, "remote", r.RemoteAddr, "method", r.Method, "path", r.URL.Path)...)
	}
}

// logChanges wraps h so that each request that may change something is logged, together with the caller's name.
func (a *Audit) logChanges(h http.Handler, caller Caller) http.Handler {
	if a == nil {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requiredRight(r) == MayLook {
			h.ServeHTTP(w, r)
			return
		}
		start, m := time.Now(), httpsnoop.Metrics{Code: http.StatusOK}
		defer func() { // deferred, so that the request is logged even if h panics
			a.write(actionLevel(r), r, "admin action", "caller", caller.Name, "role", caller.Right.String(),
				"status", m.Code, "elapsed", time.Since(start))
		}()
		m.CaptureMetrics(w, func(w http.ResponseWriter) { h.ServeHTTP(w, r) })
	})
}

// actionLevel returns the log level of an action. The requests that assigners send periodically, or for every publisher, would bury
// everything else in the daemon's log. The assigner reports those that fail.
func actionLevel(r *http.Request) slog.Level {
	path := r.URL.Path
	if strings.HasPrefix(path, PoolMapPath) || path == PoolStatePath || path == openPath || path == roleops.OrdersPath {
		return slog.LevelDebug
	}
	return slog.LevelInfo
}

func (a *Audit) refused(r *http.Request, caller string, err error) {
	if a != nil && a.refuses.Allow() {
		a.write(slog.LevelWarn, r, "admin request refused", "caller", caller, "err", err)
	}
}
