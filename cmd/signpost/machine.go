package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

// This file keeps a command about one machine from being mistaken for a command about the pool.

// Limits of the requests that ask several indexers for their state.
const (
	surveyTimeout = 5 * time.Second
	surveyAtOnce  = 64
)

// onThisMachine returns an action that first says which indexer it applies to, if the operator has named none and there are several.
func onThisMachine(action cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		if member := unnamedMember(c); member != nil && len(member.Machines) > 1 && !c.Bool(flagJSON) {
			fmt.Fprintf(c.App.ErrWriter, "this applies only to the indexer of this machine; for another, add --%s HOST:PORT\n", flagAdmin)
		}
		return action(c)
	}
}

// problem is a state of an indexer that a command remedies.
type problem struct {
	adjective string
	affects   func(admin.NodeStatus) bool
}

// frozenProblem excludes the freeze of a restart, which ends automatically.
func frozenProblem() problem {
	return problem{"frozen", func(n admin.NodeStatus) bool { return n.Frozen && n.HeldSeconds == 0 }}
}

func damageProblem() problem {
	return problem{"damaged or incomplete", func(n admin.NodeStatus) bool {
		return n.Damaged || n.LostShare > 0 || slices.ContainsFunc(n.Conditions, func(c health.Condition) bool {
			return c.Code == health.StoreDamaged || c.Code == health.StoreRestored
		})
	}}
}

// remedy is like onThisMachine, but the action fails if only other machines have the problem. It does not act on those, because an
// operator may have frozen one on purpose, and a repair can give up data.
func (p problem) remedy(command advice.Command, action cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		if err := p.checkElsewhere(c, command); err != nil {
			return err
		}
		return onThisMachine(action)(c)
	}
}

func (p problem) checkElsewhere(c *cli.Context, command advice.Command) error {
	member := unnamedMember(c)
	if member == nil {
		return nil
	}
	targets, err := allTargets(c, nil)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.Context, surveyTimeout)
	defer cancel()
	nodes, errs := fetch.All(targets, surveyAtOnce, func(t target) (admin.NodeStatus, error) { return t.Node(ctx) })
	var others []advice.Text
	for i, t := range targets {
		switch {
		case t.id == member.Local.ID && (errs[i] != nil || p.affects(nodes[i])):
			return nil
		case errs[i] != nil:
			fmt.Fprintf(c.App.ErrWriter, "%s does not respond, and may be %s\n", t.address, p.adjective)
		case p.affects(nodes[i]):
			there := advice.AtIndexer(command.With(), t.address, "")
			others = append(others, advice.Textf("%s is %s: run %s", t.address, p.adjective, there))
		}
	}
	if len(others) == 0 {
		return nil
	}
	return advice.Errorf("nothing was changed, because the indexer of this machine is not %s; %s",
		p.adjective, advice.Concat("; ", others...))
}
