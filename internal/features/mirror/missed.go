package mirror

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/internal/base/advice"
)

// missedDir is the subdirectory of the spool that lists the publishers of missed advertisements.
const missedDir = "missed"

type missedAds struct {
	count    atomic.Uint64
	warnings rate.Sometimes
}

// Missed records that an advertisement will not be written to the mirror. It counts and logs it, and creates the empty
// file missed/PUBLISHER in the spool directory. The operator deletes that file after filling in the mirror.
func (m *Mirror) Missed(publisher peer.ID, ad cid.Cid, cause error) {
	total := m.missed.count.Add(1)
	if m.spool != nil {
		cause = errors.Join(cause, listMissed(filepath.Join(m.spool.dir, missedDir), publisher))
	}
	m.missed.warnings.Do(func() {
		m.cfg.Logger.Warn("the mirror has missed an ad", "publisher", publisher, "ad", ad, "missed", total, "err", cause,
			"remedy", advice.Textf("to write it again, run %s", advice.AdResync.With(publisher)))
	})
}

func listMissed(dir string, publisher peer.ID) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(filepath.Join(dir, publisher.String()), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return f.Close()
}
