package main

import (
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/advice"
)

func freezeCommand() *cli.Command {
	return nodeCommand("freeze", "stop an indexer from ingesting new content; persists across restarts", "", "freeze\n\n"+
		"The indexer still answers lookups, and applies removals and updates. In a pool, its publishers\n"+
		"are handed off to other indexers. signpost unfreeze reverses the freeze.", onThisMachine(tellIndexer(runFreeze)))
}

func runFreeze(c *cli.Context, client *admin.Client) (string, error) {
	return client.String() + " is frozen: it ingests no new content; lookups, removals and updates continue", client.Freeze(c.Context)
}

func unfreezeCommand() *cli.Command {
	return nodeCommand("unfreeze", "let a frozen indexer ingest new content again", "", "unfreeze\n\n"+
		"The indexer refuses if it would freeze again immediately, so free disk space first. It then\n"+
		"fetches the content that it skipped for the publishers that it still owns. With only --data, the\n"+
		"command fails if this machine is not frozen but another is.",
		frozenProblem().remedy(advice.Unfreeze, tellIndexer(runUnfreeze)))
}

func runUnfreeze(c *cli.Context, client *admin.Client) (string, error) {
	before, statusErr := client.Node(c.Context)
	if err := client.Unfreeze(c.Context); err != nil {
		return "", err
	}
	next := "the indexer now fetches the content that it skipped while frozen"
	switch {
	case statusErr != nil:
	case !before.Frozen:
		return client.String() + " was not frozen", nil
	case before.Publishers == 0:
		next = "it has no publishers; if a storetheindex daemon uses this indexer as its value store, " +
			"that daemon must resync its own publishers (doc/reference/storetheindex.md)"
	}
	return client.String() + " ingests new content again; " + next, nil
}
