package main

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

const flagReset = "reset"

func policyCommand() *cli.Command {
	return &cli.Command{
		Name:  "policy",
		Usage: "set which peers an index ingests content from, and which may publish for others",
		Description: forIndexer + "policy block 12D3KooW...\n" +
			"  signpost policy show\n\n" +
			"With only --data, or with the --admin of an assigner, a command applies to the whole pool,\n" +
			"including members that are down or join later. With the --admin of an indexer, it applies to\n" +
			"that indexer's own policy. doc/manual/policy.md has the rules.",
		Subcommands: []*cli.Command{
			providerCommand("show", "show the policy", "",
				"policy show", runPolicyShow, wideFlag()),
			providerCommand("allow", "ingest content from a publisher or provider again", "PEERID",
				"policy allow 12D3KooW...", runPolicyAllow, reasonFlag()),
			providerCommand("block", "stop ingesting content from a publisher or provider, and omit it from lookup results", "PEERID",
				"policy block 12D3KooW...\n\n"+
					"Its stored content is kept, and is returned again after signpost policy allow.", runPolicyBlock, reasonFlag()),
			providerCommand("publish", "set the publishers that may publish for a provider", "PROVIDER [PUBLISHER...]",
				"policy publish 12D3KooWprovider... 12D3KooWpublisher...\n\n"+
					"Only these publishers and the provider itself may then publish for it. They replace the\n"+
					"provider's previous list.", runPolicyPublish, reasonFlag(), boolFlag(flagReset,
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

// runPolicyShow shows the rules that are in effect. For a named indexer, the JSON has only its own, so that they can be uploaded again.
func runPolicyShow(c *cli.Context) error {
	if memberOf(c) == nil {
		client, page, err := addressedPool(c)
		switch {
		case err != nil:
			return err
		case client != nil:
			return showPolicy(c, admin.Policy{Allow: true, Publish: page.Settings[flagAnyPublisher] == "true"}, page, false)
		}
	}
	return askIndexer(func(c *cli.Context, client *admin.Client) error {
		own, err := client.Policy(c.Context)
		if err != nil {
			return err
		}
		shared, err := storedPoolPolicy(c)
		if err != nil {
			return err
		}
		page := assigner.IntentsPage{Blocked: shared.Blocked(), Deleted: shared.Deleted(), Delegations: shared.Delegations()}
		page.Intents.Policy.Deny, page.Intents.Policy.Except = shared.Admission()
		page.Settings = memberSettings(c)
		return showPolicy(c, own, page, unnamedMember(c) == nil)
	})(c)
}

// memberSettings returns the settings of the pool of the member in --data. It returns nil if there is no such member, or no assigner
// responds, because the rules that an indexer has stored are useful without them.
func memberSettings(c *cli.Context) map[string]string {
	member := memberOf(c)
	if member == nil {
		return nil
	}
	client, err := assigner.NewClient(member.called.URL(membership.Pool), poolClient(c), "")
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.Context, surveyTimeout)
	defer cancel()
	page, err := client.Intents(ctx)
	if err != nil {
		fmt.Fprintf(c.App.ErrWriter, "no assigner responds, so --%s and --%s are not shown\n", flagFollowOnly, flagDenylist)
	}
	return page.Settings
}

// admission is the rule that pool deny and pool allow set.
type admission struct {
	Deny   bool      `json:",omitzero"`
	Except []peer.ID `json:",omitempty"`
}

func (a admission) denies(publisher peer.ID) bool {
	return a.Deny != slices.Contains(a.Except, publisher)
}

// shownPolicy is what policy show prints with --json.
type shownPolicy struct {
	admin.Policy
	Admission admission `json:",omitzero"`
}

func showPolicy(c *cli.Context, own admin.Policy, page assigner.IntentsPage, namesIndexer bool) error {
	effective := shownPolicy{poolpolicy.Combine(own, page.Blocked, page.Delegations), admission(page.Intents.Policy)}
	answer := effective
	if namesIndexer {
		answer = shownPolicy{Policy: own}
	}
	return show(c, answer, func(s screen.Layout) string {
		return policyText(s, effective) + providerRuleLines(page) + otherRuleLines(page)
	})
}

func policyText(s screen.Layout, p shownPolicy) string {
	word := map[bool]string{true: "yes", false: "no"}
	row := func(who any, id peer.ID) []any {
		allow := p.Allow != slices.Contains(p.AllowExcept, id)
		if allow && p.Admission.denies(id) {
			return []any{who, "not as a publisher", word[false]}
		}
		return []any{who, word[allow], word[p.Publish != slices.Contains(p.PublishExcept, id)]}
	}
	rows := [][]any{row("everybody", "")}
	named := slices.Concat(p.AllowExcept, p.PublishExcept, p.Admission.Except)
	slices.Sort(named)
	for _, id := range slices.Compact(named) {
		rows = append(rows, row(id, id))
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

func runPolicyBlock(c *cli.Context) error {
	return changePolicy(c, "block", func(c *cli.Context, client *admin.Client) (string, error) {
		ids, err := peerArgs(c, client)
		if err != nil {
			return "", err
		}
		return "blocked " + ids[0].String(), client.Block(c.Context, ids[0])
	})
}

func runPolicyAllow(c *cli.Context) error {
	return changePolicy(c, "allow", func(c *cli.Context, client *admin.Client) (string, error) {
		ids, err := peerArgs(c, client)
		if err != nil {
			return "", err
		}
		said := "allowed " + ids[0].String()
		if shared, err := storedPoolPolicy(c); err == nil && shared.Blocks(ids[0]) {
			said += " in the indexer's own policy, but the whole pool still blocks it"
		}
		return said, client.Allow(c.Context, ids[0])
	})
}

func runPolicyPublish(c *cli.Context) error {
	switch {
	case !c.Bool(flagReset):
		return changePolicy(c, "delegate", setPublishersAtIndexer)
	case c.NArg() > 1:
		return misused("policy publish takes a provider and its publishers, or a provider and --%s", flagReset)
	}
	return changePolicy(c, "undelegate", setPublishersAtIndexer)
}

func setPublishersAtIndexer(c *cli.Context, client *admin.Client) (string, error) {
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
