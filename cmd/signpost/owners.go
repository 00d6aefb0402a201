package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/failure"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// This file finds the indexers to which a command about a publisher applies. One owner writes a change to the publisher's log, and all
// replicas follow that log.

// target is an indexer that a command calls.
type target struct {
	*admin.Client
	id      peer.ID // empty, like address, if the operator has named the indexer
	address string  // of its pool port, as other machines know it
	isOwner bool    // false if it only holds content of the publisher
	// isReader is true if it reads the publisher's chain for the other owners; see changeAt.
	isReader bool
}

// allTargets returns every indexer of the pool if the command has only --data. Otherwise it returns the named indexer.
func allTargets(c *cli.Context, named *admin.Client) (targets []target, err error) {
	member := unnamedMember(c)
	if member == nil {
		return []target{{Client: named, isOwner: true}}, nil
	}
	hc := askingClient(c)
	for _, m := range member.Machines {
		if !m.Indexer {
			continue
		}
		t := target{id: m.ID, address: m.Address}
		if m.ID == member.Local.ID {
			m = member.Local // the advertised address may not work from the inside
		}
		if t.Client, err = admin.NewClient(m.URL(membership.Admin), hc, ""); err != nil {
			return nil, err
		}
		targets = append(targets, t)
	}
	slices.SortFunc(targets, func(a, b target) int { return strings.Compare(a.address, b.address) })
	return targets, nil
}

var errUnassigned = errors.New("no indexer of the pool has this publisher; it has not announced, or was unresponsive for too long")

// publisherTargets resolves a publisher's ID or name. It is like allTargets, but omits the indexers that have no role for the publisher.
func publisherTargets(c *cli.Context, named *admin.Client, given string) (id peer.ID, targets []target, err error) {
	all, err := allTargets(c, named)
	if err != nil {
		return "", nil, err
	}
	member := unnamedMember(c)
	if member == nil {
		id, err = peerOf(given, nodePeers(c.Context, named))
		return id, all, err
	}
	pool, err := assigner.NewClient(member.Local.URL(membership.Pool), askingClient(c), "")
	if err != nil {
		return "", nil, err
	}
	if id, err = poolPeer(c, pool, given); err != nil {
		return "", nil, err
	}
	explained, err := pool.Explain(c.Context, id)
	if err != nil && !errors.Is(err, admin.ErrNotFound) {
		return id, nil, fmt.Errorf("find the publisher's indexers, because --%s names none: %w", flagAdmin, err)
	}
	for _, t := range all {
		if i := slices.IndexFunc(explained.Places, func(p assigner.Place) bool { return p.Indexer == t.id }); i >= 0 {
			t.isOwner, t.isReader = explained.Places[i].Role == admin.RoleOwner, explained.Places[i].Reads
			targets = append(targets, t)
		}
	}
	if len(targets) == 0 {
		return id, nil, fmt.Errorf("%s: %w", id, errUnassigned)
	}
	return id, targets, nil
}

// ownersAmong returns the targets that own the publisher. While it has no owner, it returns all of them.
func ownersAmong(targets []target) []target {
	owners := slices.DeleteFunc(slices.Clone(targets), func(t target) bool { return !t.isOwner })
	if len(owners) == 0 {
		return targets
	}
	return owners
}

// changeAt calls change for the reader of a chain or, if that does not respond, for another owner. Targets that the caller could not tell
// apart, because it does not know the publisher, are tried until one has the subject. It returns a phrase that names the changed indexer,
// and is empty if the operator has named it.
func changeAt(targets []target, change func(target) error) (where string, err error) {
	targets = ownersAmong(targets)
	if i := slices.IndexFunc(targets, func(t target) bool { return t.isReader }); i > 0 {
		targets = slices.Concat(targets[i:i+1], targets[:i], targets[i+1:])
	}
	var unavailable, notFound error
	for _, t := range targets {
		err := change(t)
		switch {
		case t.address == "":
			return "", err
		case err == nil:
			return " at " + t.address + ", for all replicas", nil
		case errors.Is(err, admin.ErrUnavailable):
			unavailable = fmt.Errorf("failed at %s: %s", t.address, failure.Text(err))
		case errors.Is(err, admin.ErrNotFound) && !t.isOwner:
			notFound = err
		default:
			return "", fmt.Errorf("at %s: %w", t.address, err)
		}
	}
	return "", cmp.Or(unavailable, notFound, admin.ErrNotFound)
}
