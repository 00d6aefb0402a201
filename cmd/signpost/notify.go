package main

import (
	"context"
	"time"

	systemd "github.com/coreos/go-systemd/v22/daemon"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/serve/node"
)

const (
	// joinPatience is how long systemctl start waits for a machine that is itself waiting for the other machines of a new pool. They
	// may be started only after the command has returned.
	joinPatience = 10 * time.Second
	// indexerPatience is how long it waits for an indexer that cannot be opened.
	indexerPatience = 45 * time.Second
)

// notifySystemd ends the start of a service with Type=notify; see sd_notify(3). It does nothing for other processes, and may be called
// repeatedly.
func (s *service) notifySystemd() {
	if _, err := systemd.SdNotify(false, systemd.SdNotifyReady); err != nil {
		s.log.Warn("cannot tell systemd that the service is ready", "err", err)
	}
}

// notifyWithoutIndexer ends the start of a machine whose indexer does not run, and so never catches up. It returns when ctx is done.
func (s *service) notifyWithoutIndexer(ctx context.Context, n *node.Node) error {
	for wait.For(ctx, indexerPatience) {
		if n.Indexer() == nil {
			s.notifySystemd()
			break
		}
	}
	<-ctx.Done()
	return nil
}
