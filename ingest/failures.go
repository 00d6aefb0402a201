package ingest

// This file distinguishes a publisher that is down from one that cannot deliver some of its blocks.
//
// The errors do not tell them apart: a server or proxy that cannot produce a block may close the connection, hang, or
// respond with 503. After repeated failures, the session therefore requests an ad that the publisher has served before.
// If that probe fails too, the session ends and the worker backs off. Otherwise only the failed ads are delayed.

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

const (
	// A session probes the publisher after maxFailures consecutive errors that suggest an outage, or after maxMissing
	// consecutive missing blocks.
	maxFailures  = 3
	maxMissing   = 64
	probeTimeout = 30 * time.Second
	// After an error that suggests an outage, a session is cautious until it has fetched cautiousBlocks entries blocks. It
	// uses no batches and at most cautiousLanes lanes, so that few ads are queued behind requests that fail slowly.
	cautiousBlocks = 64
	cautiousLanes  = 8
	// A batch that takes longer than slowBatch and delivers nothing also makes the session cautious.
	slowBatch = time.Second
)

// responseStatus returns the HTTP status in err, or 0 if there is none.
func responseStatus(err error) int {
	if status, ok := errors.AsType[*ipnihttp.StatusError](err); ok {
		return status.Code
	}
	return 0
}

// failed records a failed attempt to apply an ad, and ends the session if the publisher is down. While one lane probes
// the publisher, other lanes that fail wait for the result, so that an outage does not delay one ad after another.
// failed returns false if the session has ended during that wait. The failure is then not held against the ad.
func (s *session) failed(ctx context.Context, err error, k errorKind) bool {
	s.mu.Lock()
	if k == kindTransport || responseStatus(err) >= http.StatusBadGateway {
		s.failures++
		s.cautious = cautiousBlocks
	} else {
		s.missing++
	}
	running := s.probed
	probe := running == nil && (s.failures >= maxFailures || s.missing >= maxMissing)
	if probe {
		s.probed = make(chan struct{})
	}
	s.mu.Unlock()
	if running != nil {
		<-running
		return ctx.Err() == nil
	}
	if !probe {
		return true
	}
	if s.servesOtherBlocks(ctx, err) {
		s.feed.reverse()
	} else {
		s.stop(unreachableError{err})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.probed)
	s.probed = nil
	return true
}

// servesOtherBlocks probes the publisher after a failed fetch. It reports false without a request if the publisher has
// asked the indexer to slow down.
func (s *session) servesOtherBlocks(ctx context.Context, failure error) bool {
	if responseStatus(failure) == http.StatusTooManyRequests {
		return false
	}
	s.mu.Lock()
	ad := s.servedAd
	s.mu.Unlock()
	if !ad.Defined() {
		newest, ok, err := s.i.cfg.Store.Newest(s.publisher)
		if err != nil || !ok {
			return false
		}
		ad = newest.Ad
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	block, err := s.fetch(ctx, ad, ipnihttp.HintAdvertisement, s.i.memory)
	block.Release()
	return err == nil
}
