package replication

import (
	"context"
	"encoding/gob"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"sync"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/store"
)

const (
	// The pause between attempts to connect grows from minRedial to maxRedial. It ends when the other member connects to this one.
	minRedial = 250 * time.Millisecond
	maxRedial = 4 * time.Second
	// retryPause is how long a follower waits after it has failed to apply an update.
	retryPause = 500 * time.Millisecond
	// startingFor is how long an owner that has just offered a log is expected to become ready.
	startingFor = time.Second
	// helpPause is how long a stuck reader needs to make its last entries durable. Another owner then asks for them before it helps,
	// because it would otherwise fetch their items again.
	helpPause = 500 * time.Millisecond
)

// link is the connection on which this member follows another. Member.mu guards the fields that change.
type link struct {
	m                  *Member
	id                 peer.ID
	url                string
	stop               context.CancelFunc
	sendSoon, dialSoon chan struct{}

	// isKnown is true once the other member has listed its logs, or the attempt to connect has failed.
	isKnown bool
	// isConnected is true from when the other member has listed its logs until the connection ends.
	isConnected bool
	route       string // the base URL of that connection; see detour.go
	logs        map[peer.ID]*offeredLog
	unsent      map[peer.ID]bool // the publishers that need a new want
	hints       map[peer.ID]hint
	lastNumber  uint64
}

// offeredLog is a log of the member at the other end of a link.
type offeredLog struct {
	offer          offer
	since, offered time.Time // when the first and the latest offer arrived
	// number and cursor are those of the want that awaits its update. The number is 0 if there is none.
	number uint64
	cursor store.StreamCursor
	// awaitsHelpPause is true for helpPause after the offers have started to have Standing.IsStuck.
	awaitsHelpPause bool
	// isCurrent is true if the last update has left nothing to get.
	isCurrent bool
}

// isStarting reports whether the owner has only just got its role, or has only just connected.
func (log *offeredLog) isStarting() bool { return time.Since(log.since) < startingFor }

// silence returns how long the publisher has now been unresponsive for the owner, or 0.
func (log *offeredLog) silence() time.Duration {
	if log.offer.Silence <= 0 {
		return 0
	}
	return log.offer.Silence + time.Since(log.offered)
}

// updateLinks connects to new members, and disconnects from former ones.
func (m *Member) updateLinks(ctx context.Context, wg *sync.WaitGroup) {
	members := m.cfg.Members()
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, l := range m.links {
		if members[id] != l.url {
			l.stop()
			delete(m.links, id)
			m.reconsiderAll()
		}
	}
	for id, url := range members {
		if m.links[id] != nil || id == m.cfg.Self || lost.IsURL(url) {
			continue
		}
		ctx, stop := context.WithCancel(ctx)
		l := &link{m: m, id: id, url: url, stop: stop, sendSoon: make(chan struct{}, 1), dialSoon: make(chan struct{}, 1)}
		m.links[id] = l
		wg.Go(func() { l.run(ctx) })
	}
}

// run keeps the link connected until ctx ends.
func (l *link) run(ctx context.Context) {
	var streak wait.Streak
	for failures := 1; ; failures++ {
		err := l.follow(ctx, l.url)
		wasConnected := l.disconnect()
		// Until a silent connection is replaced, both members read their chains, and each has items that the other does not.
		needsDetour := !wasConnected || isSilence(err)
		if detour := l.detour(failures); needsDetour && detour != "" && ctx.Err() == nil {
			err = errors.Join(err, l.follow(ctx, detour))
			wasConnected = l.disconnect() || wasConnected
		}
		if wasConnected {
			failures = 1
			streak.End()
		}
		if ctx.Err() != nil {
			return
		}
		l.m.cfg.Log.Log(ctx, streak.Fail(slog.LevelInfo), "cannot follow the logs of another member", "member", l.id, "err", err)
		if !wait.For(ctx, minRedial) || !wait.Or(ctx, wait.Backoff(failures, minRedial, maxRedial), l.dialSoon) {
			return
		}
	}
}

// disconnect forgets what the other member has offered, and reports whether it had listed its logs.
func (l *link) disconnect() (wasConnected bool) {
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	if !l.isKnown {
		l.m.reconsiderAll()
	}
	for publisher := range l.logs {
		l.m.reconsider(publisher)
	}
	wasConnected = l.isConnected
	l.isKnown, l.isConnected = true, false
	l.logs, l.unsent, l.hints = nil, nil, nil
	return wasConnected
}

var errSilent = errors.New("it does not respond")

// isSilence reports whether a connection has ended because nothing arrived, according to the link's timer or to the kernel.
func isSilence(err error) bool { return errors.Is(err, errSilent) || errors.Is(err, syscall.ETIMEDOUT) }

// follow connects to a base URL, and applies the other member's updates until the connection fails.
func (l *link) follow(ctx context.Context, route string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var helpers sync.WaitGroup
	defer helpers.Wait()
	defer cancel(nil)
	silence := time.AfterFunc(callTimeout, func() { cancel(errSilent) })
	defer silence.Stop()
	conn, err := l.dial(ctx, route)
	if err != nil {
		return errors.Join(context.Cause(ctx), err)
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })

	l.m.mu.Lock()
	l.logs, l.unsent, l.hints = make(map[peer.ID]*offeredLog), make(map[peer.ID]bool), make(map[peer.ID]hint)
	l.route = route
	l.m.mu.Unlock()
	helpers.Go(func() { cancel(l.send(ctx, gob.NewEncoder(conn))) })
	if route != l.url {
		helpers.Go(func() { cancel(l.awaitDirectRoute(ctx)) })
	}
	resetSilence := func() { silence.Reset(silenceLimit) }
	for messages := newDecoder(watchedReader{conn, resetSilence}); ; {
		var message ownerMessage
		resetSilence()
		err := messages.decode(&message)
		silence.Stop()
		if err == nil {
			err = l.receive(ctx, &message)
		}
		if err != nil {
			cancel(err)
			return context.Cause(ctx)
		}
	}
}

func (l *link) dial(ctx context.Context, route string) (io.ReadWriteCloser, error) {
	req, err := l.m.newRequest(ctx, http.MethodGet, route+streamPath+"?from="+l.m.cfg.Self.String(), nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", streamProtocol)
	resp, err := l.m.cfg.HTTP.Do(req)
	if err != nil {
		return nil, err
	}
	conn, ok := resp.Body.(io.ReadWriteCloser)
	if resp.StatusCode != http.StatusSwitchingProtocols || !ok {
		return nil, refusal(resp)
	}
	return conn, nil
}
