package ingest

import (
	"bytes"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// recordedLog is a log that can be read while it is written.
type recordedLog struct {
	mu  sync.Mutex
	out []byte
}

func (l *recordedLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.out = append(l.out, b...)
	return len(b), nil
}

func (l *recordedLog) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return bytes.Count(l.out, []byte(text))
}

// TestFailingPublisherWarnsOncePerOutage makes a publisher fail for many retries, recover, and fail again. Each of the two outages must log
// exactly one warning.
func TestFailingPublisherWarnsOncePerOutage(t *testing.T) {
	for name, tc := range map[string]struct {
		dead    bool  // whether dialing the publisher fails
		entries error // error returned for requests for entries
		ad      error // error returned for requests for the advertisement before the head
	}{
		"dead":                {dead: true},
		"entries unreachable": {entries: errNobodyThere},
		"entries missing":     {entries: ipnihttp.ErrNotFound},
		"gap":                 {ad: ipnihttp.ErrNotFound},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newTestChain(t)
			c.put("before", testMultihashes(t, "before", 1))
			n := openNode(t, vfs.NewMem(), c)
			log := new(recordedLog)
			n.i.log = slog.New(slog.NewTextHandler(log, nil))
			var dead atomic.Bool
			var failures atomic.Int32
			dial := n.i.cfg.Dial
			n.i.cfg.Dial = func(ai peer.AddrInfo) (Publisher, error) {
				if dead.Load() {
					failures.Add(1)
					return nil, errNobodyThere
				}
				return dial(ai)
			}
			n.sync(c)

			for i, outage := range []string{"first", "second"} {
				mhs := testMultihashes(t, outage, 3)
				ad := c.put(outage, mhs)
				c.put(outage+" head", testMultihashes(t, outage+" head", 1))
				faults := map[cid.Cid]error{ad: tc.ad, c.entries(mhs, 10): tc.entries}
				c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
					if faults[k] != nil {
						failures.Add(1)
					}
					return faults[k]
				})
				dead.Store(tc.dead)
				failures.Store(0)
				n.notify(c, c.head)
				n.until("it has failed 20 times", func() bool { return failures.Load() >= 20 })
				dead.Store(false)
				c.setFault(nil)
				n.idle()
				n.wantFound(mhs, outage)
				if got := log.count("level=WARN"); got != i+1 {
					t.Fatalf("got %d warnings after the %s outage, want %d", got, outage, i+1)
				}
			}
		})
	}
}

// A sync that Close interrupts has not failed, so it must not log a warning.
func TestCloseDuringASyncDoesNotWarn(t *testing.T) {
	c := newTestChain(t)
	c.put("first", testMultihashes(t, "first", 1))
	n := openNode(t, vfs.NewMem(), c)
	log := new(recordedLog)
	n.i.log = slog.New(slog.NewTextHandler(log, nil))
	n.sync(c)

	var syncing atomic.Bool
	blockUntilClose := func() {
		syncing.Store(true)
		<-n.i.ctx.Done()
	}
	c.onHead.Store(&blockUntilClose)
	n.notify(c, c.put("second", testMultihashes(t, "second", 1)))
	n.until("the head is requested", syncing.Load)
	n.close()
	if got := log.count("level=WARN"); got != 0 {
		t.Errorf("got %d warnings, want none:\n%s", got, log.out)
	}
}
