package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// This file decides whether a command about a provider concerns the whole pool or one indexer, and runs it in the first case.

const flagWholePool = "whole-pool"

// wholePoolFlag has no environment variable, because each deletion for the whole pool must be requested explicitly.
func wholePoolFlag() cli.Flag {
	return &cli.BoolFlag{Name: flagWholePool, Usage: "block the provider in the whole pool, and delete its content on every member"}
}

// providerCommand is like nodeCommand, for a command that also accepts an assigner.
func providerCommand(name, usage, args, example string, ask cli.ActionFunc, flags ...cli.Flag) *cli.Command {
	command := nodeCommand(name, usage, args, example, ask, flags...)
	command.Flags[0] = stringFlag(flagAdmin, defaultAdminURL, "admin `URL` of one indexer, or of the assigner for the whole pool")
	return command
}

// addressedPool returns the assigner and its intents if the command has only --data, or if --admin names an assigner. Otherwise the
// client is nil.
func addressedPool(c *cli.Context) (client *assigner.Client, page assigner.IntentsPage, err error) {
	if member := unnamedMember(c); member != nil {
		if client, err = assigner.NewClient(member.Local.URL(membership.Pool), askingClient(c), ""); err == nil {
			page, err = client.Intents(c.Context)
		}
		return client, page, explainAdminError(c, "assigner", err)
	}
	if client, err = adminClient(c, assigner.NewClient); err != nil {
		return nil, page, err
	}
	if page, err = client.Intents(c.Context); err != nil {
		return nil, page, nil // if this is not an indexer either, the command's own request reports the cause
	}
	return client, page, nil
}

// indexerChange changes one indexer, and describes the change.
type indexerChange = func(*cli.Context, *admin.Client) (string, error)

// changePolicy runs an action of assigner.Client.ChangeProvider, or atIndexer if the command names one indexer.
func changePolicy(c *cli.Context, action string, atIndexer indexerChange) error {
	client, _, err := addressedPool(c)
	switch {
	case err != nil:
		return err
	case client == nil:
		return changeOneIndexer(c, atIndexer, "")
	}
	return changeProvider(c, client, action)
}

// changeOneIndexer is like tellIndexer. If the indexer has other members beside it, the result says that they are unchanged, followed by
// the hint.
func changeOneIndexer(c *cli.Context, change indexerChange, hint string) error {
	return askIndexer(func(c *cli.Context, client *admin.Client) (err error) {
		var done assigner.Done
		if done.Text, err = change(c, client); err != nil {
			return err
		}
		if m, err := client.PoolMap(c.Context); err == nil && len(m.Members)+len(m.Summary) > 1 || hint != "" && memberOf(c) != nil {
			done.Note = "only on this member of the pool" + hint
		}
		return printDone(c, done)
	})(c)
}

// changeProvider sends an action to an assigner. The command's arguments are the provider and its publishers.
func changeProvider(c *cli.Context, client *assigner.Client, action string) error {
	var ids []peer.ID
	for _, arg := range c.Args().Slice() {
		id, err := poolPeer(c, client, arg)
		if err != nil {
			return err
		}
		ids = append(ids, id)
	}
	done, err := client.ChangeProvider(c.Context, ids[0], action, ids[1:], requestOrigin(c))
	if err != nil {
		return explainAdminError(c, "assigner", err)
	}
	return printDone(c, done)
}

// runRemoveProvider deletes a provider at one indexer or, on request, in the whole pool.
func runRemoveProvider(c *cli.Context) error {
	const hint = "; --" + flagWholePool + " deletes it on all members"
	if !c.Bool(flagWholePool) && memberOf(c) != nil {
		err := changeOneIndexer(c, removeProviderAtIndexer, hint)
		if errors.Is(err, admin.ErrNotFound) {
			return fmt.Errorf("this machine does not have the provider: %w%s", err, hint)
		}
		return err
	}
	client, _, err := addressedPool(c)
	switch {
	case err != nil:
		return err
	case client == nil && c.Bool(flagWholePool):
		return explainedError{fmt.Errorf("--%s: no assigner accepts requests at %s; give only --%s, or the assigner's --%s and --%s",
			flagWholePool, text.Host(c.String(flagAdmin)), flagData, flagAdmin, flagAdminToken)}
	case client == nil:
		return changeOneIndexer(c, removeProviderAtIndexer, hint)
	case !c.Bool(flagWholePool):
		return misused("--%s names an assigner: add --%s to delete the provider on all members", flagAdmin, flagWholePool)
	}
	return changeProvider(c, client, "delete")
}

// storedPoolPolicy returns the pool's policy according to the indexer in --admin.
func storedPoolPolicy(c *cli.Context) (*poolpolicy.Policy, error) {
	server, err := adminClient(c, fetch.At)
	if err != nil {
		return nil, err
	}
	stored, err := poolstate.Client{Server: server}.PollState(c.Context, poolstate.Poll{})
	if fetch.StatusOf(err) == http.StatusNotFound {
		err = nil // storetheindex
	}
	return poolpolicy.Of(stored.Entries), err
}

// providerRuleLines formats one line for each of the pool's rules for a provider.
func providerRuleLines(page assigner.IntentsPage) string {
	var t screen.Text
	for _, id := range page.Blocked {
		if _, deleted := slices.BinarySearch(page.Deleted, id); deleted {
			t.Line("blocked    %s in the whole pool, and deleted", id)
		} else {
			t.Line("blocked    %s in the whole pool", id)
		}
	}
	for _, l := range page.Delegations {
		t.Line("delegated  %s to %s in the whole pool", l.Provider, cmp.Or(strings.Join(text.All(l.Publishers), ", "), "nobody"))
	}
	return t.String()
}

// settingLines formats the settings that are in effect for the whole pool, grouped by their origin.
func settingLines(settings, origins map[string]string) string {
	const perLine = 3
	byOrigin := make(map[string][]string)
	for _, flag := range slices.Sorted(maps.Keys(settings)) {
		byOrigin[origins[flag]] = append(byOrigin[origins[flag]], flag+" "+settings[flag])
	}
	var t screen.Text
	label := "settings"
	for _, origin := range slices.Backward(slices.Sorted(maps.Keys(byOrigin))) {
		for values := range slices.Chunk(byOrigin[origin], perLine) {
			line := strings.Join(values, ", ")
			if origin != "" {
				line += " (" + origin + ")"
			}
			t.Line("%-10s %s", label, line)
			label = ""
		}
	}
	return t.String()
}

// admissionLines formats the publishers that pool deny and pool allow have named.
func admissionLines(page assigner.IntentsPage) string {
	var t screen.Text
	exception := "denied     publisher %s, by pool deny"
	if page.Intents.Policy.Deny {
		t.Line("denied     all publishers, by pool deny")
		exception = "allowed    publisher %s, by pool allow"
	}
	for _, id := range page.Intents.Policy.Except {
		t.Line(exception, id)
	}
	return t.String()
}

// otherRuleLines formats the rules of a pool that are not set with signpost policy.
func otherRuleLines(page assigner.IntentsPage) string {
	var t screen.Text
	t.WriteString(admissionLines(page))
	if only := cmp.Or(page.Settings[flagFollowOnly], none); only != none {
		t.Line("followed   only %s, by --%s", only, flagFollowOnly)
	}
	if list := cmp.Or(page.Settings[flagDenylist], none); !strings.HasPrefix(list, none) {
		t.Line("denylist   the file of --%s, whose SHA-256 starts with %s", flagDenylist, list)
	}
	return t.String()
}
