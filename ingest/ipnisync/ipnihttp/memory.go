package ipnihttp

import (
	"context"
	"fmt"
	"sync"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/schema"
)

// Memory is an in-memory [Source]. It is safe for concurrent use.
type Memory struct {
	key   crypto.PrivKey
	id    peer.ID
	topic string

	mu     sync.RWMutex
	blocks map[cid.Cid][]byte // guarded by mu; the slices are immutable
	head   *schema.SignedHead // guarded by mu; immutable; nil while the chain is empty
}

// NewMemory returns an empty chain for the publisher with the given key. The topic is included in the signed head and
// may be empty. NewMemory panics if no peer ID can be derived from the key, which cannot happen for the key types of
// package crypto.
func NewMemory(key crypto.PrivKey, topic string) *Memory {
	id, err := peer.IDFromPrivateKey(key)
	if err != nil {
		panic(fmt.Sprintf("ipnisync: publisher key: %v", err))
	}
	return &Memory{key: key, id: id, topic: topic, blocks: make(map[cid.Cid][]byte)}
}

// ID returns the publisher's peer ID.
func (m *Memory) ID() peer.ID { return m.id }

// Put stores a block and returns its CID. The caller must not modify the block afterwards.
func (m *Memory) Put(block []byte, codec schema.Codec) cid.Cid {
	c := schema.LinkOf(codec, block)
	m.PutCID(c, block)
	return c
}

// PutCID stores a block under the CID c, without checking that the block matches the CID. The caller must not modify
// the block afterwards.
func (m *Memory) PutCID(c cid.Cid, block []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.blocks[c] = block
}

// Delete removes a block, if present.
func (m *Memory) Delete(c cid.Cid) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.blocks, c)
}

// SetHead signs c and makes it the head. Passing cid.Undef makes the chain empty. On error, the head is unchanged.
func (m *Memory) SetHead(c cid.Cid) error {
	var head *schema.SignedHead
	if c.Defined() {
		var err error
		if head, err = schema.SignHead(c, m.topic, m.key); err != nil {
			return fmt.Errorf("set head %s: %w", c, err)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.head = head
	return nil
}

// Head returns the signed head, or [ErrNoHead]. The caller must not modify the result.
func (m *Memory) Head(context.Context) (*schema.SignedHead, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.head == nil {
		return nil, ErrNoHead
	}
	return m.head, nil
}

// Block returns the bytes of block c, or [ErrNotFound]. The caller must not modify the bytes.
func (m *Memory) Block(_ context.Context, c cid.Cid) ([]byte, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	block, ok := m.blocks[c]
	if !ok {
		return nil, fmt.Errorf("block %s: %w", c, ErrNotFound)
	}
	return block, nil
}
