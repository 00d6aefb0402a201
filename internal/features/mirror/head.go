package mirror

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

// maxHeadBytes is the maximum size of a head file.
const maxHeadBytes = 512

func headName(provider peer.ID) (string, error) {
	if err := provider.Validate(); err != nil {
		return "", fmt.Errorf("mirror head: %w", err)
	}
	name := provider.String() + headSuffix
	if len(name) > maxName {
		return "", fmt.Errorf("mirror head: peer ID of %d characters", len(name)-len(headSuffix))
	}
	return name, nil
}

// Head returns the CID of the newest mirrored advertisement in a provider's chain. If another peer publishes on behalf
// of the provider, pass that peer's ID. The errors are the same as for [Mirror.Ad].
//
// The CID is unsigned, so anyone who can write to the mirror can forge it. Treat it only as a hint for where to start.
func (m *Mirror) Head(ctx context.Context, provider peer.ID) (cid.Cid, error) {
	name, err := headName(provider)
	if err != nil {
		return cid.Undef, err
	}
	r, err := m.files.Get(ctx, name, maxHeadBytes)
	if err != nil {
		return cid.Undef, fmt.Errorf("read %s: %w", name, err)
	}
	defer r.Close()
	text, err := io.ReadAll(io.LimitReader(r, maxHeadBytes))
	if err != nil {
		return cid.Undef, fmt.Errorf("read %s: %w", name, err)
	}
	head, err := userinput.CID(strings.TrimSpace(string(text))) // truncated text does not parse as a CID
	if err != nil {
		return cid.Undef, fmt.Errorf("read %s: %w", name, corrupt(err))
	}
	return head, nil
}

// SetHead records head as the newest advertisement in a provider's chain. The files for that advertisement and its
// predecessors should already exist. If there are several writers, the last write wins.
//
// It returns [ErrReadOnly], [ErrSpoolFull] or an error from the disk or bucket.
func (m *Mirror) SetHead(ctx context.Context, provider peer.ID, head cid.Cid) error {
	if m.spool == nil {
		return ErrReadOnly
	}
	name, err := headName(provider)
	if err != nil {
		return err
	}
	if !head.Defined() {
		return errors.New("mirror head: undefined CID")
	}
	f, err := m.spool.create()
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	defer f.release()
	// Omit the newline, because the reference implementation parses the entire file as a CID.
	if _, err = io.WriteString(f, head.String()); err == nil {
		err = f.moveTo(ctx, m.files, name)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}
