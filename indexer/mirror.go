package indexer

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/features/mirror"
	"github.com/signpost-index/signpost/internal/features/mirrorprune"
	"github.com/signpost-index/signpost/internal/network/httpath"
)

// mirrorSpoolDir is the subdirectory of the data directory in which files wait to be written to the mirror.
const mirrorSpoolDir = "mirror-spool"

// openMirrors opens Config.MirrorTo and Config.MirrorFrom, sharing one instance if they are equal. If there is a mirror
// listener, it also creates the handler, which serves MirrorTo if that is set, and MirrorFrom otherwise.
func (ix *Indexer) openMirrors() error {
	ctx := context.Background()
	var err error
	if url := ix.cfg.MirrorTo; url != "" {
		spool := filepath.Join(ix.cfg.DataDir, mirrorSpoolDir)
		if ix.mirror, err = mirror.Open(ctx, mirror.Config{URL: url, SpoolDir: spool, Optional: true, Logger: ix.log}); err != nil {
			return err
		}
		ix.closers = append(ix.closers, ix.mirror.Close)
	}
	switch url := ix.cfg.MirrorFrom; url {
	case "":
	case ix.cfg.MirrorTo:
		ix.mirrorFrom = ix.mirror
	default:
		if ix.mirrorFrom, err = mirror.Open(ctx, mirror.Config{URL: url, Optional: true, Logger: ix.log}); err != nil {
			return err
		}
		ix.closers = append(ix.closers, ix.mirrorFrom.Close)
	}
	if ix.cfg.Mirror == nil {
		return nil
	}
	ix.mirrorHandler, err = mirror.NewHandler(cmp.Or(ix.mirror, ix.mirrorFrom))
	return err
}

func (ix *Indexer) newMirrorPruner() *mirrorprune.Pruner {
	return mirrorprune.New(mirrorprune.Config{
		Files:    mirrorprune.FilesOf(ix.mirror),
		Dir:      filepath.Join(ix.cfg.DataDir, mirrorSpoolDir, "pruned"),
		Interval: ix.cfg.MirrorPruneInterval,
		Chains:   ix.newestAds,
		Fetch:    ix.fetchAd,
		Log:      ix.log,
	})
}

// newestAds returns the newest known ad of each publisher that has any.
func (ix *Indexer) newestAds() (map[peer.ID]cid.Cid, error) {
	ads := make(map[peer.ID]cid.Cid)
	for _, publisher := range ix.store.Publishers() {
		newest, ok, err := ix.store.Newest(publisher)
		if err != nil {
			return nil, err
		}
		if ok {
			ads[publisher] = newest.Ad
		}
	}
	return ads, nil
}

// fetchAd fetches an ad's block from the primary address of a publisher that the policy allows.
func (ix *Indexer) fetchAd(ctx context.Context, publisher peer.ID, ad cid.Cid) ([]byte, error) {
	if err := ix.policy.Admit(publisher); err != nil {
		return nil, err
	}
	addrs := httpath.Parse(ix.store.PublisherAddrs(publisher))
	source, err := ix.client.Publisher(peer.AddrInfo{ID: publisher, Addrs: addrs[:min(len(addrs), 1)]})
	if err != nil {
		return nil, err
	}
	return source.Block(ctx, ad, ipnihttp.HintAdvertisement)
}

// mirrorRemedy adds a command to the general remedy if the mirror has missed advertisements.
func (ix *Indexer) mirrorRemedy() advice.Text {
	if ix.mirror.Status().Missed == 0 {
		return advice.Text{}
	}
	general, _ := health.Of(health.MirrorFailing)
	return advice.Textf("%s; to write a publisher's missed advertisements again, run %s", general.Remedy, advice.AdResync.With())
}

// mirrorCheck returns the health check of the mirrors. It does not access them.
func (ix *Indexer) mirrorCheck() health.Check {
	counters := ix.ingester.MirrorFailures()
	missed := &health.Growth{Within: recentWindow, Counters: counters[:1]}
	unread := &health.Growth{Within: recentWindow, Counters: counters[1:]}
	return health.Check{Code: health.MirrorFailing, Look: func(now time.Time) string {
		var details []string
		status := ix.mirror.Status()
		if status.Err != nil {
			details = append(details, fmt.Sprintf("--mirror is behind by %s: %v", text.Count(status.Queued, "advertisement"), status.Err))
		}
		if missed.Lately(now) > 0 {
			list := text.Name(filepath.Join(ix.cfg.DataDir, mirrorSpoolDir, "missed"))
			details = append(details, fmt.Sprintf("--mirror has missed %s of the publishers in %s",
				text.Count(int(status.Missed), "advertisement"), list))
		}
		if err := ix.mirrorFrom.Status().Err; err != nil && ix.mirrorFrom != ix.mirror {
			details = append(details, fmt.Sprintf("--mirror-from: %v", err))
		}
		if n := unread.Lately(now); n > 0 {
			details = append(details, fmt.Sprintf("failed reads of --mirror-from: %.0f", n))
		}
		return strings.Join(details, "; ")
	}}
}

// MirrorPath is the path at which the listener Config.Mirror serves the mirror's files.
const MirrorPath = mirror.Path
