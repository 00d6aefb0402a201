package mirror

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/network/objects"
)

// upload is a pending write to the mirror: the file of an advertisement or, if file is nil, the head of a publisher.
type upload struct {
	publisher peer.ID
	ad        cid.Cid
	file      *spoolFile
	name      string // in the mirror
	blocks    int
	recovered bool // an earlier process wrote the file, so a power loss may have damaged it

	refusals         int    // see maxRefusals
	writtenAtFailure uint64 // queue.written at the last failure
}

// queuedName matches the name of a queued spool file: queued-UNIQUE-BLOCKS-PUBLISHER-NAME.
var queuedName = regexp.MustCompile(`^queued-[0-9a-f]+-([0-9]+)-(\w+)-((\w+)\.car(?:\.gz)?)$`)

// recoverUploads queues the files that an earlier process did not upload.
func (m *Mirror) recoverUploads(entries []fs.DirEntry) {
	for _, e := range entries {
		match := queuedName.FindStringSubmatch(e.Name())
		if match == nil || !e.Type().IsRegular() {
			continue
		}
		blocks, blocksErr := strconv.Atoi(match[1])
		publisher, publisherErr := userinput.PeerID(match[2])
		ad, adErr := userinput.CID(match[4])
		info, err := e.Info()
		if errors.Join(blocksErr, publisherErr, adErr, err) != nil {
			continue
		}
		f := &spoolFile{s: m.spool, path: filepath.Join(m.spool.dir, e.Name())}
		f.chargeBlocks(info.Size())
		m.queue.addFile(&upload{publisher: publisher, ad: ad, file: f, name: match[3], blocks: blocks, recovered: true})
	}
}

// run makes one attempt. It returns ErrCorrupt if the spool file is damaged or gone.
func (u *upload) run(ctx context.Context, m *Mirror) error {
	if u.file == nil {
		return m.SetHead(ctx, u.publisher, u.ad)
	}
	if u.recovered {
		if err := u.verify(m.cfg.MaxFileBytes); err != nil {
			return corrupt(err)
		}
		u.recovered = false
	}
	if err := u.file.sync(); err != nil {
		return corrupt(err)
	}
	defer m.missing.Remove(u.ad)
	to, err := backend(ctx, m.files)
	if err != nil {
		return err
	}
	if u.blocks == 1 {
		// A file without entries must not replace one with entries. Has is not enough: another writer may finish after
		// it, and a bucket may refuse to say what it has.
		if has, err := m.Has(ctx, u.ad); has || err != nil {
			return err
		}
		if s, ok := to.(*shardedFiles); ok {
			return objects.MoveNew(ctx, s.Files, u.file.path, s.path(u.name))
		}
	}
	return to.Move(ctx, u.file.path, u.name)
}

// verify checks that the spool file has all of its blocks.
func (u *upload) verify(maxBytes int64) error {
	f, err := os.Open(u.file.path)
	if err != nil {
		return err
	}
	e := &Entries{name: u.name, raw: &source{r: f}}
	defer e.Close()
	for err = e.start(u.ad, maxBytes); err == nil; {
		_, _, err = e.Next()
	}
	if err != io.EOF || e.read != u.blocks {
		return fmt.Errorf("spool file with %d of %d blocks: %w", e.read, u.blocks, err)
	}
	return nil
}
