package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// storeSize is the size of a machine's store.
type storeSize struct {
	machine          *machine
	frozen           bool
	entries, garbage int64 // live entries, and removed ones that still use space
	bytes            admin.StoreBytes
}

func (p *quotaPool) measureStores(ctx context.Context) (stores []storeSize, _ error) {
	for _, m := range p.machines {
		size, err := m.measureStore(ctx)
		if err != nil {
			return nil, fmt.Errorf("measure the store of machine %d: %w", m.number, err)
		}
		stores = append(stores, size)
	}
	return stores, nil
}

func (m *machine) measureStore(ctx context.Context) (size storeSize, err error) {
	err = m.withAdmin(func(client *admin.Client) error {
		node, nodeErr := client.Node(ctx)
		store, storeErr := client.Store(ctx)
		size = storeSize{m, node.Frozen, int64(store.Postings), int64(store.Garbage), store.Bytes}
		return errors.Join(nodeErr, storeErr)
	})
	return size, err
}

func (m *machine) withAdmin(use func(*admin.Client) error) error {
	member, err := membership.NewClient(m.dir)
	if err != nil {
		return err
	}
	defer member.HTTP.CloseIdleConnections()
	client, err := admin.NewClient(member.Local.URL(membership.Admin), member.HTTP, "")
	if err != nil {
		return err
	}
	return use(client)
}
