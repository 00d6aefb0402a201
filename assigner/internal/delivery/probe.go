package delivery

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/features/newcomers"
)

const (
	// ownerWait is how long a probe waits for the publisher to get an owner. During that time, it checks for an owner
	// once per ownerCheckInterval.
	ownerWait          = 10 * time.Second
	ownerCheckInterval = 100 * time.Millisecond
	// maxProbes limits the number of concurrent probes, and maxHostProbes those of one announced host.
	maxProbes     = 8
	maxHostProbes = maxProbes / 2
)

// probeSlots counts the running probes. The zero value is ready for use. It is safe for concurrent use.
type probeSlots struct {
	mu     sync.Mutex
	total  int
	byHost map[string]int
}

// acquire reports whether a probe of the host may start. If so, the caller must call release.
func (s *probeSlots) acquire(host string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.total == maxProbes || s.byHost[host] == maxHostProbes {
		return false
	}
	if s.byHost == nil {
		s.byHost = make(map[string]int)
	}
	s.total++
	s.byHost[host]++
	return true
}

func (s *probeSlots) release(host string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.total--
	s.byHost[host]--
	if s.byHost[host] == 0 {
		delete(s.byHost, host)
	}
}

// Probe asks the publisher's owner to run a test fetch from the publisher, and returns the owner's result as raw JSON.
func (t *Table) Probe(ctx context.Context, an message.Announce) (any, error) {
	host := newcomers.HostOf(an.Publisher.Addrs)
	if !t.probes.acquire(host) {
		return nil, errors.New("too many probes are running: try again later")
	}
	defer t.probes.release(host)
	owner, err := t.awaitOwner(ctx, an.Publisher.ID)
	if err != nil {
		return nil, err
	}
	result, err := t.cfg.Links.Probe(ctx, URL(owner), an)
	if err == nil {
		return json.RawMessage(result), nil
	}
	// The sender of the announce gets the error, which must not name the indexer's address.
	t.log.Debug("probe failed", "publisher", an.Publisher.ID, "err", err)
	if refusal, ok := errors.AsType[*message.StatusError](err); ok && refusal.Body != "" {
		return nil, errors.New("the indexer that has this publisher did not test it: " + refusal.Body)
	}
	return nil, errors.New("the indexer that has this publisher did not respond: try again later")
}

// awaitOwner waits until the publisher has an owner, and returns the owner's ingest URL. It fails if the owner is down.
func (t *Table) awaitOwner(ctx context.Context, publisher peer.ID) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, ownerWait)
	defer cancel()
	for {
		url, up := t.cfg.Pool.OwnerURL(publisher)
		switch {
		case url != "" && up:
			return url, nil
		case url != "":
			return "", errors.New("the indexer that has this publisher is down: " +
				"try again when it is back, or when another indexer has taken over")
		case t.cfg.IngestStopped != nil && t.cfg.IngestStopped():
			return "", errors.New("the index is full or frozen, and accepts no new content until its operator adds space")
		case !wait.For(ctx, ownerCheckInterval):
			return "", errors.New("the publisher is not assigned to an indexer yet: try again in a minute, or ask the operator of the pool")
		}
	}
}
