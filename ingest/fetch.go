package ingest

import (
	"context"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

// fetch fetches one block. The caller must release it.
func (s *session) fetch(ctx context.Context, c cid.Cid, hint ipnihttp.Hint, memory *ipnihttp.Budget) (ipnihttp.Block, error) {
	p := s.pub.Load()
	if p == nil {
		return ipnihttp.Block{}, ErrUnknownPublisher
	}
	start := time.Now()
	block, err := p.Fetch(ctx, c, hint, memory)
	if err != nil {
		return ipnihttp.Block{}, err
	}
	s.recordFetch(time.Since(start), c, hint, block.Bytes)
	return block, nil
}

// recordFetch records a successfully fetched block in the metrics, the quota and the session's statistics.
func (s *session) recordFetch(took time.Duration, c cid.Cid, hint ipnihttp.Hint, block []byte) {
	s.i.metrics.fetchSeconds.Observe(took.Seconds())
	s.i.metrics.blocksFetched.Inc()
	s.i.metrics.bytesFetched.Add(float64(len(block)))
	s.chargeQuota(0, int64(len(block)))
	s.st.downSince.Store(nil)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failures, s.missing, s.served = 0, 0, true
	if hint == ipnihttp.HintEntryChunk {
		s.weight += (len(block) - s.weight) / 8
		s.cautious = max(s.cautious-1, 0)
	} else {
		s.servedAd = c
	}
}

// batchPublisher is implemented by a Publisher that may support two extensions: listing its chain (ipnihttp.ListPath),
// and fetching many small blocks in one batch request.
type batchPublisher interface {
	List(ctx context.Context, before cid.Cid) ([]cid.Cid, error)
	ServesBlocks(hint ipnihttp.Hint) bool
	Blocks(ctx context.Context, cids []cid.Cid, hint ipnihttp.Hint, budget *ipnihttp.Budget) [][]byte
}

// batchClient returns the publisher's client if it can fetch the given kind of block in batch requests, and nil
// otherwise.
func (s *session) batchClient(hint ipnihttp.Hint) batchPublisher {
	p := s.pub.Load()
	if p == nil || s.prefersMirror() {
		return nil
	}
	if b, ok := p.Publisher.(batchPublisher); ok && b.ServesBlocks(hint) {
		return b
	}
	return nil
}

// fetchMany fetches several small blocks in one request, if the publisher supports batch requests. It returns the
// blocks that it received, which may be none.
func (s *session) fetchMany(ctx context.Context, cids []cid.Cid, hint ipnihttp.Hint) map[cid.Cid][]byte {
	b := s.batchClient(hint)
	if b == nil || len(cids) < 2 {
		return nil
	}
	start, came := time.Now(), make(map[cid.Cid][]byte)
	for n, block := range b.Blocks(ctx, cids, hint, s.i.memory) {
		if block != nil {
			s.recordFetch(time.Since(start), cids[n], hint, block)
			came[cids[n]] = block
		}
	}
	if len(came) == 0 && time.Since(start) > slowBatch {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.cautious = cautiousBlocks
	}
	return came
}

// chargeQuota charges ads and bytes to the publisher's quota, and ends the session if the quota is exceeded.
func (s *session) chargeQuota(ads, bytes int64) {
	if err := s.i.allowances.charge(s.publisher, ads, bytes); err != nil {
		s.i.metrics.overAllowance.Inc()
		s.stop(unreachableError{err})
	}
}

// loadAd returns a decoded ad and its block, from the mirror or the publisher. It checks the hash, but not the
// signature.
func (s *session) loadAd(ctx context.Context, c cid.Cid) (*schema.Advertisement, []byte, error) {
	block, err := s.fetchMirrored(ctx, c, ipnihttp.HintAdvertisement, s.i.memory, s.mirrorAd)
	if err != nil {
		return nil, nil, err // err already includes the ad's URL
	}
	defer block.Release()
	ad, err := s.decodeAd(ctx, c, block.Bytes)
	return ad, block.Bytes, err
}

// decodeAd decodes an ad for a walk along the chain. If many ads are already queued in memory, it first waits for a CPU
// slot, which slows the walk down. Otherwise the queue would overflow, and the dropped ads would have to be fetched
// again. While the CPUs are contended, one ad is enough, because hundreds of walks would take the CPUs from lookups.
//
// A short walk queues few ads, so it never waits for a CPU slot behind other publishers. Neither does a walk that delays new ads.
func (s *session) decodeAd(ctx context.Context, c cid.Cid, block []byte) (*schema.Advertisement, error) {
	contended := s.i.cpuSlots.waiting.Load() >= contendedWaiters
	if s.feed.hasEnough(contended) && !s.readsNewAds.Load() && !s.w.hasNewRequest() {
		turn := s.i.cpuSlots.request(&s.used)
		defer turn.withdraw()
		select {
		case <-turn.ready:
		case <-s.w.wake: // the scanner also polls for sync requests
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return schema.DecodeAdvertisement(c, block)
}
