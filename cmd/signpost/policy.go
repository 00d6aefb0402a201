package main

import (
	"fmt"
	"slices"
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/text"
)

const flagReset = "reset"

func policyCommand() *cli.Command {
	return &cli.Command{
		Name:  "policy",
		Usage: "set which peers an indexer ingests content from, and which may publish for others",
		Description: forIndexer + "policy block 12D3KooW...\n" +
			"  signpost policy show\n\n" +
			"The policy applies to one indexer and persists across restarts. After a change, signpost ad\n" +
			"resync reprocesses the advertisements that the old policy rejected. doc/manual/policy.md has\n" +
			"the rules.",
		Subcommands: []*cli.Command{
			nodeCommand("show", "show the policy", "",
				"policy show", askIndexer(showAction((*admin.Client).Policy, policyText)), wideFlag()),
			nodeCommand("allow", "ingest content from a publisher or provider again", "PEERID",
				"policy allow 12D3KooW...", policyAllow(true)),
			nodeCommand("block", "stop ingesting content from a publisher or provider, and omit it from lookup results", "PEERID",
				"policy block 12D3KooW...\n\n"+
					"Its stored content is kept, and is returned again after signpost policy allow.", policyAllow(false)),
			nodeCommand("publish", "set the publishers that may publish for a provider", "PROVIDER [PUBLISHER...]",
				"policy publish 12D3KooWprovider... 12D3KooWpublisher...\n\n"+
					"Only these publishers and the provider itself may then publish for it. They replace the\n"+
					"provider's previous list.", tellIndexer(runPolicyPublish), boolFlag(flagReset,
					"delete this provider's list of publishers, so that the default rule applies again")),
		},
	}
}

// peerArgs parses the arguments as peer IDs. IDs of peers that the indexer knows may be abbreviated.
func peerArgs(c *cli.Context, client *admin.Client) (ids []peer.ID, err error) {
	known := sync.OnceValues(nodePeers(c.Context, client))
	for _, text := range c.Args().Slice() {
		id, err := peerOf(text, known)
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, nil
}

func policyText(s screen.Layout, p admin.Policy) string {
	word := map[bool]string{true: "yes", false: "no"}
	rows := [][]any{{"everybody", word[p.Allow], word[p.Publish]}}
	var named []peer.ID
	named = append(append(named, p.AllowExcept...), p.PublishExcept...)
	slices.Sort(named)
	for _, id := range slices.Compact(named) {
		allow, publish := p.Allow, p.Publish
		if slices.Contains(p.AllowExcept, id) {
			allow = !allow
		}
		if slices.Contains(p.PublishExcept, id) {
			publish = !publish
		}
		rows = append(rows, []any{id, word[allow], word[publish]})
	}
	text := s.Table([]string{"who", "taken", "may publish for others"}, rows)
	for _, l := range p.Publishers {
		if l.Anyone {
			text += fmt.Sprintf("publishers for %s: anyone except %v\n", l.Provider, l.Except)
			continue
		}
		text += fmt.Sprintf("other publishers allowed for provider %s: %v\n", l.Provider, l.Publishers)
	}
	return text
}

func policyAllow(allow bool) cli.ActionFunc {
	return tellIndexer(func(c *cli.Context, client *admin.Client) (string, error) {
		ids, err := peerArgs(c, client)
		switch {
		case err != nil:
			return "", err
		case allow:
			return "allowed " + ids[0].String(), client.Allow(c.Context, ids[0])
		}
		return "blocked " + ids[0].String(), client.Block(c.Context, ids[0])
	})
}

func runPolicyPublish(c *cli.Context, client *admin.Client) (string, error) {
	if c.Bool(flagReset) && c.NArg() > 1 {
		return "", misused("policy publish takes a provider and its publishers, or a provider and --%s", flagReset)
	}
	ids, err := peerArgs(c, client)
	if err != nil {
		return "", err
	}
	p, err := client.Policy(c.Context)
	if err != nil {
		return "", err
	}
	p.Publishers = slices.DeleteFunc(p.Publishers, func(l admin.PublisherList) bool { return l.Provider == ids[0] })
	if !c.Bool(flagReset) {
		p.Publishers = append(p.Publishers, admin.PublisherList{Provider: ids[0], Publishers: ids[1:]})
	}
	return fmt.Sprintf(
		"provider %s now allows %s to publish on its behalf", ids[0], text.Count(len(ids)-1, "publisher")), client.SetPolicy(c.Context, p)
}
