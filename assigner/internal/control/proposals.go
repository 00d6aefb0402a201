package control

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	neturl "net/url"
	"slices"
	"strings"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/internal/base/advice"
)

// ProposalAge is how long a proposal waits for confirmation before it expires.
const ProposalAge = 24 * time.Hour

// errNeedsApproval is returned by a command that needs a second operator's approval.
var errNeedsApproval = errors.New("this command requires a second operator")

// requireApproval returns errNeedsApproval if r has to wait for a second operator.
func (ctl *Controller) requireApproval(r *request) error {
	if ctl.SecondApproval && r.approval == nil {
		return errNeedsApproval
	}
	return nil
}

// propose stores the request r and its description as a proposal for another operator to confirm.
func (ctl *Controller) propose(r *request, description string) (Done, error) {
	if admin.NameOf(r.Request) == "" {
		return Done{}, fmt.Errorf("%w: this command requires two named operators, and your token has no name: "+
			"use the token of a named operator in the assigner's --admin-token-file", admin.ErrRefused)
	}
	q := r.URL.Query()
	for _, key := range []string{"by", "reason", "dry-run"} {
		q.Del(key)
	}
	if id := r.event.Indexer; id != "" {
		q.Set("indexer", id.String()) // use the ID, because another indexer may have the address by the time of approval
	}
	p := intents.Proposal{
		ID:   strings.ToLower(rand.Text()[:6]),
		Ask:  r.Method + " " + r.URL.Path + "?" + q.Encode(),
		Text: description,
		Wish: r.origin(),
	}
	err := ctl.changeIntents(r, func(in *intents.Requests) (err error) {
		p, err = in.Propose(p)
		return err
	})
	if err != nil {
		return Done{}, err
	}
	waiting := r.suggest("waiting for a second operator; confirm with %s", advice.PoolConfirm.With(p.ID))
	return Done{Text: waiting, Note: p.Text, Proposal: p.ID}, nil
}

// confirm executes another operator's proposal. Operators can confirm their own proposal only if they set the
// "override" parameter and give a reason.
func (ctl *Controller) confirm(r *request) (Done, error) {
	override := r.value("override") == "true"
	p, err := ctl.takeProposal(r, func(p intents.Proposal) error {
		return checkConfirmable(p, admin.NameOf(r.Request), override, r.value("reason"))
	})
	if err != nil {
		return Done{}, err
	}
	why := r.origin()
	if override {
		r.event.Kind = EventOverride
		why.By += ", without a second operator"
	} else {
		why.By, why.Reason = p.By+", confirmed by "+why.By, strings.Trim(p.Reason+"; "+why.Reason, "; ")
	}
	done, err := ctl.doProposal(r, p, intents.Plain(why))
	if err != nil { // keep the proposal for another attempt
		err = errors.Join(err, ctl.changeIntents(r, func(in *intents.Requests) error {
			_, err := in.Propose(p)
			return err
		}))
	}
	return done, err
}

// takeProposal removes and returns the proposal whose ID is in the request r. If check returns an error, the proposal
// is not removed.
func (ctl *Controller) takeProposal(r *request, check func(intents.Proposal) error) (p intents.Proposal, err error) {
	err = ctl.changeIntents(r, func(in *intents.Requests) (err error) {
		if p, err = in.TakeProposal(r.value("id")); err != nil {
			return err
		}
		return check(p)
	})
	return p, err
}

// checkConfirmable returns an error if the named operator may not confirm p.
func checkConfirmable(p intents.Proposal, name string, override bool, reason string) error {
	switch {
	case time.Since(p.Since) >= ProposalAge:
		return fmt.Errorf("%w: the request from %s expired after a day: repeat the command", admin.ErrNotFound, p.By)
	case name == "":
		return fmt.Errorf("%w: your token has no name: use the token of a named operator in the assigner's --admin-token-file",
			admin.ErrRefused)
	case override && strings.TrimSpace(reason) == "":
		return fmt.Errorf("%w: overriding the second approval requires a reason", admin.ErrBadRequest)
	case !override && intents.PlainText(name) == p.By:
		return fmt.Errorf("%w: you cannot confirm your own request: ask another operator, or in an emergency override with a reason",
			admin.ErrRefused)
	}
	return nil
}

// doProposal executes the command in p on behalf of both operators.
func (ctl *Controller) doProposal(r *request, p intents.Proposal, why intents.Wish) (Done, error) {
	method, target, _ := strings.Cut(p.Ask, " ")
	u, err := neturl.Parse(target)
	if err != nil {
		return Done{}, fmt.Errorf("%w: %w", admin.ErrBadRequest, err)
	}
	r.Request = r.Clone(r.Context())
	r.Method, r.URL, r.approval = method, u, &why
	switch method + " " + u.Path {
	case http.MethodPut + " " + DrainPath:
		return ctl.set(r, drain)
	case http.MethodPut + " " + PolicyPath:
		return ctl.set(r, policy)
	case http.MethodPut + " " + ProviderPath:
		return ctl.changeProvider(r)
	case http.MethodDelete + " " + MembersPath:
		return ctl.removeMember(r)
	case http.MethodPut + " " + DiscardPath:
		return ctl.discard(r)
	case http.MethodPost + " " + TasksPath:
		return ctl.beginTask(r)
	}
	return Done{}, fmt.Errorf("%w: this version does not support the request %.100q", admin.ErrBadRequest, p.Ask)
}

// withdraw deletes a proposal.
func (ctl *Controller) withdraw(r *request) (Done, error) {
	p, err := ctl.takeProposal(r, func(intents.Proposal) error { return nil })
	return Done{Text: "request withdrawn: " + p.Text}, err
}

// ExpireProposals deletes the proposals that are older than ProposalAge.
func (ctl *Controller) ExpireProposals(now time.Time) {
	old := func(p intents.Proposal) bool { return now.Sub(p.Since) >= ProposalAge }
	waiting := ctl.Requests.Current().Proposals
	if !slices.ContainsFunc(waiting, old) {
		return
	}
	err := ctl.Requests.Change(func(in *intents.Requests) error {
		in.Proposals = slices.DeleteFunc(slices.Clone(in.Proposals), old)
		return nil
	})
	for _, p := range waiting {
		if err == nil && old(p) { // if the deletion failed, the next call retries it
			ctl.Events.Add(events.Event{
				Kind: EventOperator,
				Text: "request expired, because no second operator confirmed it within a day: " + p.Text + " (" + p.By + ")",
			})
		}
	}
}
