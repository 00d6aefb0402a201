package ingest

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"
)

// Failed polls are retried slowly if there are many, but announces are not.
func TestPollsOfManyDeadPublishersBackOffSooner(t *testing.T) {
	for _, tc := range []struct {
		others    int
		announced bool
		want      time.Duration
	}{
		{others: 3, want: 500 * time.Millisecond},
		{others: 500, want: time.Minute},
		{others: 500, announced: true, want: 500 * time.Millisecond},
	} {
		c := newTestChain(t)
		head := c.put("a", testMultihashes(t, "a", 1))
		n := openNode(t, vfs.NewMem(), c)
		n.know(c)
		n.i.cfg.RetryMin, n.i.cfg.RetryMax = 500*time.Millisecond, 5*time.Minute
		for other := range tc.others {
			id := peer.ID(fmt.Sprint(other))
			n.i.workers[id] = newWorker(n.i, id)
		}
		var request syncRequest
		if tc.announced {
			request.notices = []notice{{head: head}}
		}
		n.i.status.Of(c.id()).unreachable.Store(true)
		w := newWorker(n.i, c.id())
		w.requestFailed(request, errors.New("connection refused"))
		clear(n.i.workers)
		if got := w.retryAt.Sub(w.failed); got < tc.want || got > tc.want*5/4 {
			t.Errorf("%+v: the retry is due after %v, want %v with jitter", tc, got, tc.want)
		}
		w.put(syncRequest{notices: []notice{{head: head}}})
		if at, _ := w.requestDueAt(); at.Sub(w.failed) != n.i.cfg.RetryMin {
			t.Errorf("%+v: a new announce is due after %v, want %v", tc, at.Sub(w.failed), n.i.cfg.RetryMin)
		}
	}
}
