package replication

// An owner cannot tell whose items the holders have, because its log has only the keyed hashes of their contexts. When the pool deletes a
// provider, each holder therefore names the contexts that it has of that provider, and an owner kills their items.

import (
	"context"
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store"
)

// deletion asks an owner to kill the items of some contexts.
type deletion struct {
	Provider, Publisher peer.ID
	Contexts            []facts.ContextKey
}

var errNoOwner = errors.New("no owner of the publisher is connected")

// RequestDeletion asks other members to kill those items of a provider whose log this member cannot write. It reports whether there are
// any. They disappear here when the entries arrive.
func (m *Member) RequestDeletion(ctx context.Context, provider peer.ID) (hasItems bool, err error) {
	for from, more := []byte(nil), true; more; more = from != nil {
		var contexts map[peer.ID][]facts.ContextKey
		contexts, from, err = m.cfg.Store.Reader.ContextsOf(provider, from, perMessage)
		if err != nil {
			return hasItems, err
		}
		for publisher, keys := range contexts {
			if head := m.logs.Head(publisher); !head.IsHolder && !head.IsLeaving {
				continue
			}
			hasItems = true
			if err := m.askOwnerToDelete(ctx, deletion{Provider: provider, Publisher: publisher, Contexts: keys}); err != nil {
				return true, fmt.Errorf("publisher %s: %w", publisher, err)
			}
		}
	}
	return hasItems, nil
}

func (m *Member) askOwnerToDelete(ctx context.Context, request deletion) error {
	var routes []string
	m.mu.Lock()
	for _, l := range m.links {
		if l.logs[request.Publisher] != nil {
			routes = append(routes, l.route)
		}
	}
	m.mu.Unlock()
	err := errNoOwner
	for i := 0; i < len(routes) && err != nil; i++ {
		callCtx, cancel := context.WithTimeout(ctx, callTimeout)
		err = m.call(callCtx, routes[i]+deletePath, request, new(bool))
		cancel()
	}
	return err
}

// serveDeletion checks the policy again, because that of the holder may be outdated.
func (m *Member) serveDeletion(ctx context.Context, request deletion) (any, error) {
	if len(request.Contexts) > perMessage {
		return nil, store.ErrInvalid
	}
	if !m.cfg.IsDeleted(request.Provider) {
		return nil, errors.New("the pool's policy does not delete the provider, as far as this owner knows")
	}
	if m.role(request.Publisher) != store.RoleOwner {
		return nil, store.ErrNotOwner
	}
	err := m.cfg.Store.Reader.DeleteContexts(ctx, request.Publisher, request.Contexts)
	m.cfg.Store.SyncShortly()
	return true, err
}
