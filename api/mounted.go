package api

import (
	"context"
	"log/slog"
	"net/http"

	"github.com/signpost-index/signpost/internal/network/mount"
)

// serveMounted implements ServeDraining on a port that another server owns. That server applies the limits and timeouts.
func serveMounted(ctx context.Context, draining <-chan struct{}, ln mount.Listener, h http.Handler, log *slog.Logger) {
	aborted, abort := context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	unmount := ln.Mount(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		values := context.WithValue(context.WithValue(r.Context(), drainKey{}, draining), stopKey{}, ctx.Done())
		request, cancel := context.WithCancel(values)
		defer cancel()
		end := aborted
		if r.Header.Get("Upgrade") != "" {
			end = ctx // an upgraded connection never finishes, so it gets no grace period
		}
		defer context.AfterFunc(end, cancel)()
		h.ServeHTTP(w, r.WithContext(request))
	}))
	<-ctx.Done()
	running := unmount()
	if waitFor(running, shutdownTimeout) {
		return
	}
	log.Info("requests aborted at shutdown", "elapsed", shutdownTimeout)
	abort()
	if !waitFor(running, stragglerTimeout) {
		log.Error("request handler still running after shutdown")
	}
}
