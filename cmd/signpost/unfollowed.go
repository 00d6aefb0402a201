package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/features/follow"
)

// deletionsWithin is how long a command waits for an indexer to make the deletions of the pool's policy.
const deletionsWithin = time.Minute

func removeUnfollowedCommand() *cli.Command {
	return providerCommand("remove-unfollowed", "free the space of the publishers that --follow-only has stopped", "",
		"store remove-unfollowed --dry-run\n\n"+
			"This deletes the content of their providers in the whole pool, and compacts the stores.",
		runRemoveUnfollowed, boolFlag(flagDryRun, "only list the providers"), reasonFlag())
}

func runRemoveUnfollowed(c *cli.Context) error {
	pool, _, err := addressedPool(c)
	if err != nil {
		return err
	}
	if pool != nil {
		page, err := pool.Pool(c.Context)
		if err != nil {
			return explainAdminError(c, "assigner", err)
		}
		return removeUnfollowed(c, page.Following, func(ids []peer.ID) (string, error) { return removeFromPool(c, pool, ids) })
	}
	return askIndexer(func(c *cli.Context, client *admin.Client) error {
		node, err := client.Node(c.Context)
		if err != nil {
			return err
		}
		return removeUnfollowed(c, node.Following, func(ids []peer.ID) (string, error) { return removeFromIndexer(c, client, ids) })
	})(c)
}

// removeUnfollowed calls remove with the removable providers, and prints the result. remove returns a note for the operator.
func removeUnfollowed(c *cli.Context, following []admin.Followed, remove func([]peer.ID) (string, error)) (err error) {
	if len(following) == 0 || following[0].Selection == nil {
		return printDone(c, assigner.Done{Text: "nothing to remove: this daemon does not apply --" + flagFollowOnly})
	}
	selection := following[0].Selection
	if !selection.Complete {
		return errors.New("nothing was removed, because a followed index or an indexer has not been read yet; try again when all respond")
	}
	if problem := follow.DescribeUnmatched(selection); problem != "" { // a wrong ID would delete the content that it was meant to keep
		return fmt.Errorf("nothing was removed, because %s; correct the flag first", problem)
	}
	done, count := assigner.Done{DryRun: c.Bool(flagDryRun)}, text.Count(len(selection.Removable), "provider")
	switch {
	case len(selection.Removable) == 0:
		done.Text = "nothing to remove: no stopped publisher has content"
	case done.DryRun:
		done.Text = "delete " + count + ": " + strings.Join(text.All(selection.Removable), ", ")
	default:
		done.Text = "deleted " + count
		if done.Note, err = remove(selection.Removable); err != nil {
			return err
		}
	}
	return printDone(c, done)
}

func removeFromIndexer(c *cli.Context, client *admin.Client, providers []peer.ID) (note string, err error) {
	ctx := c.Context
	for _, id := range providers {
		if err := client.RemoveProvider(ctx, id); err != nil && !errors.Is(err, admin.ErrNotFound) {
			return "", err
		}
	}
	frozen, err := compactStore(ctx, client)
	if frozen {
		note = "to resume ingestion, run " + suggest(c, advice.Unfreeze.With())
	}
	return note, err
}

func removeFromPool(c *cli.Context, pool *assigner.Client, providers []peer.ID) (note string, err error) {
	for _, id := range providers {
		if _, err := pool.ChangeProvider(c.Context, id, "evict", nil, requestOrigin(c)); err != nil {
			return "", explainAdminError(c, "assigner", err)
		}
	}
	if unnamedMember(c) == nil { // the assigner's token does not give access to the indexers
		return "each indexer reclaims the space when a fifth of its index is deleted, or when you compact its store", nil
	}
	page, err := pool.Pool(c.Context)
	if err != nil {
		return "", explainAdminError(c, "assigner", err)
	}
	targets, err := allTargets(c, nil)
	if err != nil {
		return "", err
	}
	var notes []string
	_, err = changeAt(targets, func(t target) error {
		if err := awaitDeletions(c.Context, t.Client, page.PoolPolicy); err != nil {
			return err
		}
		frozen, err := compactStore(c.Context, t.Client)
		if frozen {
			notes = append(notes, "to resume ingestion, run "+suggest(c, advice.PoolUnfreeze.With(t.address)))
		}
		return err
	})
	if err != nil {
		return "", fmt.Errorf("the pool deletes the providers; compacting the stores: %w", err)
	}
	return strings.Join(notes, "; "), nil
}

// awaitDeletions waits until an indexer has made the deletions of the given version of the pool's policy.
func awaitDeletions(ctx context.Context, client *admin.Client, policy string) error {
	ctx, cancel := context.WithTimeout(ctx, deletionsWithin)
	defer cancel()
	return pollUntil(ctx, jobPoll, func() (bool, error) {
		node, err := client.Node(ctx)
		return err == nil && (node.Rules == nil || node.Rules.PoolPolicy == policy && !node.Rules.Deleting), err
	})
}

// compactStore compacts an indexer's store, and reports whether the indexer is frozen.
func compactStore(ctx context.Context, client *admin.Client) (frozen bool, err error) {
	if err := client.StartJob(ctx, admin.JobCompact); err != nil {
		return false, err
	}
	status, err := awaitJob(ctx, client, admin.JobCompact)
	if err != nil {
		return false, err
	}
	if status.Job.Error != "" {
		return false, errors.New(api.PlainText(status.Job.Error, 0))
	}
	node, err := client.Node(ctx)
	return node.Frozen, err
}
