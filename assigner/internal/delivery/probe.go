package delivery

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/internal/base/wait"
)

const (
	// ownerWait is how long a probe waits for the publisher to get an owner. During that time, it checks for an owner
	// once per ownerCheckInterval.
	ownerWait          = 10 * time.Second
	ownerCheckInterval = 100 * time.Millisecond
	// maxProbes limits the number of concurrent probes.
	maxProbes = 8
)

// Probe asks the publisher's owner to run a test fetch from the publisher, and returns the owner's result as raw JSON.
func (t *Table) Probe(ctx context.Context, an message.Announce) (any, error) {
	select {
	case t.probes <- struct{}{}:
		defer func() { <-t.probes }()
	default:
		return nil, errors.New("too many probes are running: try again later")
	}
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
