package assigner

import (
	"errors"
	"html"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/monitor"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

// twoOperators is an assigner that requires a second operator to confirm risky commands. It has clients for alice, bob and an unnamed
// operator.
type twoOperators struct {
	*operatorTest
	alice, bob, unnamed *Client
}

func newTwoOperators(t *testing.T, intents string) *twoOperators {
	t.Helper()
	file := filepath.Join(t.TempDir(), "callers")
	writeFile(t, file, "operator alice token=alice-0123456789\noperator bob token=bob-0123456789ab\n")
	callers, err := admin.OpenCallers(file, nil)
	if err != nil {
		t.Fatal(err)
	}
	const token = "a token without a name"
	ot := newOperatorTest(t, Operating{IntentsFile: intents, SecondApproval: true, Access: admin.Access{Callers: callers, Token: strings.ReplaceAll(token, " ", "-")}})
	as := func(token string) *Client {
		c, err := NewClient(ot.client.String(), ot.client.server.HTTP, token)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	return &twoOperators{ot, as("alice-0123456789"), as("bob-0123456789ab"), ot.client}
}

// TestProposalNeedsSecondOperator checks that drains, removals, policy changes and upgrades need a second operator. Operators are
// identified by their tokens, not by the names that they claim.
func TestProposalNeedsSecondOperator(t *testing.T) {
	o := newTwoOperators(t, filepath.Join(t.TempDir(), "intents"))
	ctx, x, y := t.Context(), o.x.id.String(), o.y.id.String()
	why := intents.Wish{By: "bob", Reason: "disk is dying"} // alice claims to be bob
	upgrade := control.UpgradeSettings{MaxDown: "1", DownFor: time.Second, BackWithin: time.Minute}
	for _, step := range []struct {
		name string
		ask  func(c *Client) (control.Done, error)
		done func() bool
	}{
		{"drain", func(c *Client) (control.Done, error) { return c.Drain(ctx, x, why) }, func() bool { return o.intents.Current().Drained(o.x.id) }},
		{"remove", func(c *Client) (control.Done, error) { return c.Remove(ctx, y, false, why) }, func() bool { return o.hosts() == "x z" }},
		{"deny", func(c *Client) (control.Done, error) { return c.SetAllowed(ctx, o.p, false, why) }, func() bool { return !o.intents.Current().Policy.Allows(o.p) }},
		{"upgrade", func(c *Client) (control.Done, error) { return c.Upgrade(ctx, upgrade, []string{x}, why) }, func() bool { return len(o.controller.Requested()) == 1 }},
	} {
		asked, err := step.ask(o.alice)
		if err != nil || asked.Proposal == "" || asked.Text != "waiting for a second operator; confirm with signpost pool confirm "+asked.Proposal || step.done() {
			t.Fatalf("%s: %+v, %v, done %v", step.name, asked, err, step.done())
		}
		if again, err := step.ask(o.bob); err != nil || again != asked {
			t.Errorf("%s: asked again: %+v, %v; want the same answer", step.name, again, err)
		}
		for name, c := range map[string]*Client{"alice": o.alice, "an operator without a name": o.unnamed} {
			if _, err := c.Confirm(ctx, asked.Proposal, false, intents.Wish{By: "bob"}); !errors.Is(err, admin.ErrRefused) || step.done() {
				t.Errorf("%s: %s confirms it: %v", step.name, name, err)
			}
		}
		if done, err := o.bob.Confirm(ctx, asked.Proposal, false, intents.Wish{}); err != nil || done.Proposal != "" || !step.done() {
			t.Errorf("%s: %+v, %v, done %v", step.name, done, err, step.done())
		}
		if _, err := o.bob.Confirm(ctx, asked.Proposal, false, intents.Wish{}); !errors.Is(err, admin.ErrNotFound) {
			t.Errorf("%s: confirmed twice: %v", step.name, err)
		}
	}
	if by := o.intents.Current().Drains[0].By; by != "alice, confirmed by bob" {
		t.Errorf("the drain is by %q", by)
	}
	if _, err := o.unnamed.Drain(ctx, x, why); !errors.Is(err, admin.ErrRefused) {
		t.Errorf("an operator without a name asks: %v", err)
	}
	for name, ask := range map[string]func() (control.Done, error){
		"undrain": func() (control.Done, error) { return o.alice.Undrain(ctx, x, why) }, "freeze": func() (control.Done, error) { return o.alice.Freeze(ctx, x, why) },
		"copies": func() (control.Done, error) { return o.alice.SetReplication(ctx, o.p, 2, why) },
	} {
		if done, err := ask(); err != nil || done.Proposal != "" {
			t.Errorf("%s waits: %+v, %v", name, done, err)
		}
	}
}

// TestProposalSurvivesRestart checks that a proposal (a command that awaits a second operator) survives a restart, can be withdrawn, and
// expires after a day.
func TestProposalSurvivesRestart(t *testing.T) {
	file := filepath.Join(t.TempDir(), "intents")
	o := newTwoOperators(t, file)
	ctx := t.Context()
	first, err := o.alice.Drain(ctx, url("admin", "x"), intents.Wish{Reason: "old"})
	if err != nil {
		t.Fatal(err)
	}
	second, err := o.bob.SetAllowed(ctx, "", false, intents.Wish{})
	if err != nil {
		t.Fatal(err)
	}
	o = newTwoOperators(t, file)
	if done, err := o.alice.Withdraw(ctx, second.Proposal, intents.Wish{}); err != nil || !strings.Contains(done.Text, "all publishers are refused") {
		t.Errorf("withdrawn: %+v, %v", done, err)
	}
	waiting := o.intents.Current().Proposals
	if len(waiting) != 1 || waiting[0].ID != first.Proposal || waiting[0].By != "alice" || !strings.HasSuffix(waiting[0].Ask, "indexer="+o.x.id.String()) {
		t.Fatalf("after a restart %+v", waiting)
	}
	o.controller.ExpireProposals(time.Now().Add(control.ProposalAge - time.Minute))
	if len(o.intents.Current().Proposals) != 1 {
		t.Error("it is gone before the day is over")
	}
	o.controller.ExpireProposals(time.Now().Add(control.ProposalAge + time.Minute))
	if _, err := o.bob.Confirm(ctx, first.Proposal, false, intents.Wish{}); !errors.Is(err, admin.ErrNotFound) {
		t.Errorf("after a day: %v", err)
	}
	found, _ := o.events.Find(events.Query{Limit: 2})
	last := found[0]
	if !strings.Contains(last.Text, "no second operator confirmed it within a day: indexer "+o.x.id.String()+" hands off its 1 publisher") {
		t.Errorf("the event is %+v", last)
	}
}

// TestProposalOverrideNeedsReason checks that an operator must give a reason to confirm their own proposal without a second operator. This
// override must be recorded as a separate event. The public page must show neither the operator's name nor the reason.
func TestProposalOverrideNeedsReason(t *testing.T) {
	o := newTwoOperators(t, "")
	ctx := t.Context()
	asked, err := o.alice.Drain(ctx, o.x.id.String(), intents.Wish{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := o.alice.Confirm(ctx, asked.Proposal, true, intents.Wish{}); !errors.Is(err, admin.ErrBadRequest) || o.intents.Current().Drained(o.x.id) {
		t.Errorf("without a reason: %v", err)
	}
	if _, err := o.alice.Confirm(ctx, asked.Proposal, true, intents.Wish{Reason: "it burns"}); err != nil || !o.intents.Current().Drained(o.x.id) {
		t.Errorf("with a reason: %v", err)
	}
	found, _ := o.events.Find(events.Query{Limit: 1})
	e := found[0]
	if e.Kind != control.EventOverride || e.Indexer != o.x.id || !strings.Contains(e.Text, "(alice, without a second operator: it burns)") {
		t.Errorf("the event is %+v", e)
	}
	if _, body := ask(t, o.handler(), http.MethodGet, "/", "pool.example", ""); strings.Contains(body, "it burns") || strings.Contains(body, "alice") {
		t.Error("anybody can read who asked for what, and why")
	}
}

// TestProposalIsKeptIfConfirmationFails checks that a proposal is kept if its confirmation fails, because the cause may be
// temporary.
func TestProposalIsKeptIfConfirmationFails(t *testing.T) {
	o := newTwoOperators(t, "")
	asked, err := o.alice.Remove(t.Context(), o.y.id.String(), false, intents.Wish{})
	if err != nil {
		t.Fatal(err)
	}
	recordPoll(o.pool, url("admin", "y"), &pool.Facts{ID: realID(t, 77)}, nil, time.Now()) // another indexer now has this address
	if _, err := o.bob.Confirm(t.Context(), asked.Proposal, false, intents.Wish{}); !errors.Is(err, admin.ErrNotFound) || len(o.intents.Current().Proposals) != 1 {
		t.Errorf("%v; waiting %+v", err, o.intents.Current().Proposals)
	}
	recordPoll(o.pool, url("admin", "y"), &pool.Facts{ID: o.y.id}, nil, time.Now())
	if _, err := o.bob.Confirm(t.Context(), asked.Proposal, false, intents.Wish{}); err != nil || o.hosts() != "x z" {
		t.Errorf("%v; pool %s", err, o.hosts())
	}
}

// TestProposalsAppearOnPoolPage checks that the page shows proposals with working buttons, and only to operators.
func TestProposalsAppearOnPoolPage(t *testing.T) {
	o := newTwoOperators(t, "")
	asked, err := o.alice.Drain(t.Context(), o.x.id.String(), intents.Wish{Reason: "disk is dying"})
	if err != nil {
		t.Fatal(err)
	}
	_, body := ask(t, o.operatorHandler(), http.MethodGet, "/", "pool.example", "bob-0123456789ab")
	for _, want := range []string{"Waiting for a second operator", "alice requested this now: disk is dying", "PUT " + control.ProposalsPath + "?id=" + asked.Proposal, "&override=true"} {
		if !strings.Contains(html.UnescapeString(body), want) {
			t.Errorf("no %q in the page", want)
		}
	}
	method, path, _ := strings.Cut(monitor.Proposals(o.intents.Current().Proposals)[0].Actions[0].Do, " ")
	if code, said := ask(t, o.operatorHandler(), method, path, "pool.example", "bob-0123456789ab"); code != http.StatusOK || !o.intents.Current().Drained(o.x.id) {
		t.Errorf("confirmed on the page: %d %s", code, said)
	}
	if _, body := ask(t, o.handler(), http.MethodGet, "/", "pool.example", ""); strings.Contains(body, "alice") || strings.Contains(body, "dying") {
		t.Error("anybody can read who asked for what, and why")
	}
}
