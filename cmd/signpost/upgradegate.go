package main

import (
	"errors"
	"path/filepath"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer"
	"github.com/signpost-index/signpost/internal/cluster/poolmap"
	"github.com/signpost-index/signpost/internal/cluster/upgradegate"
	"github.com/signpost-index/signpost/store"
)

// errStoppedWaiting means that a signal has ended the wait for the upgrade of other machines. That is no failure.
var errStoppedWaiting = errors.New("stopped while waiting for the upgrade of the pool")

// awaitUpgradeOfPool waits for the assigner's permission if opening the indexer would convert a store that other indexers share a pool
// with. The indexer must be listening.
func (s *service) awaitUpgradeOfPool(cfg indexer.Config) error {
	if s.err != nil || !cfg.AssignedOnly || !store.NeedsConversion(filepath.Join(cfg.DataDir, "store")) {
		return s.err
	}
	self, err := peer.IDFromPrivateKey(cfg.Key)
	if err != nil {
		return err
	}
	if view := poolmap.Open(poolmap.Config{Self: self, DataDir: cfg.DataDir, Log: s.log}).View(); len(view.Members())+view.Unread() == 0 {
		return nil
	}
	gate := upgradegate.New()
	s.startup.gate.Store(new(admin.Protect(gate.Handler(), cfg.Access)))
	s.startup.noteWaiting(upgradegate.Waiting)
	defer s.startup.noteWaiting("")
	defer time.AfterFunc(joinPatience, s.notifySystemd).Stop()
	s.log.Warn("this indexer cannot start yet: " + upgradegate.Waiting + "; the log of the upgraded assigner names the missing members")
	select {
	case <-gate.Opened():
		return nil
	case <-s.c.Context.Done():
		return errStoppedWaiting
	}
}
