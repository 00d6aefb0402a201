package streams

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/p2p/net/gostream"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// Limits for a request that is served over a stream. serveTimeout allows an 8 MiB block at 28 KB/s.
const (
	serveHeaderTimeout = 10 * time.Second
	serveTimeout       = 5 * time.Minute
	serveHeaderBytes   = 16 << 10
)

// Listen returns a listener for the HTTP streams that peers open to h. Pass it to [Serve]. The host should use the
// publisher's identity, because that is the peer ID that indexers dial. The caller still owns h and must close it after
// the listener.
func Listen(h host.Host) (net.Listener, error) {
	// A client may close its write side after sending the request. IgnoreEOF keeps that from aborting the response.
	ln, err := gostream.Listen(h, ipnihttp.StreamProtocol, gostream.IgnoreEOF())
	if err != nil {
		return nil, fmt.Errorf("listen on libp2p streams: %w", err)
	}
	return ln, nil
}

// Serve serves handler, typically from [ipnihttp.NewHandler], on a listener from [Listen]. When ctx is done, it aborts
// the requests in progress and returns nil. It always closes ln.
func Serve(ctx context.Context, ln net.Listener, handler http.Handler) error {
	srv := &http.Server{
		Handler:           oneRequest(handler),
		ReadHeaderTimeout: serveHeaderTimeout,
		WriteTimeout:      serveTimeout,
		MaxHeaderBytes:    serveHeaderBytes,
		ErrorLog:          slog.NewLogLogger(slog.DiscardHandler, slog.LevelError),
	}
	stop := context.AfterFunc(ctx, func() { srv.Close() })
	defer stop()
	err := srv.Serve(ln)
	srv.Close()
	if ctx.Err() != nil || errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serve on libp2p streams: %w", err)
}

// oneRequest closes the stream after each response, because clients open a new stream for every request.
func oneRequest(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Connection", "close")
		next.ServeHTTP(w, r)
	})
}
