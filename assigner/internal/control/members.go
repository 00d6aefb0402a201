package control

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/assigner/internal/roster"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// memberTimeout is the timeout for a call to an indexer on behalf of an operator.
const memberTimeout = 20 * time.Second

func (ctl *Controller) addMember(r *request) (Done, error) {
	body, err := api.ReadBody(r.Body, intents.MaxLine)
	if err != nil {
		return Done{}, fmt.Errorf("%w: %w", admin.ErrBadRequest, err)
	}
	l, err := admin.ParsePoolLine(strings.TrimSpace(string(body)))
	if err != nil {
		return Done{}, fmt.Errorf("%w: %w", admin.ErrBadRequest, err)
	}
	if err := ctl.checkAddable(l); err != nil {
		return Done{}, err
	}
	ctl.Pool.History.Asked("", l.Admin, r.origin())
	return Done{Text: "added to the pool: " + l.String()}, ctl.changeMembers(r, func(in *intents.Requests) error { return in.Add(l) })
}

// changeMembers applies f to the operator settings for the request r, and then updates the pool's member list.
func (ctl *Controller) changeMembers(r *request, f func(*intents.Requests) error) error {
	if err := ctl.changeIntents(r, f); err != nil {
		return err
	}
	return ctl.updateRoster()
}

// updateRoster updates the pool's member list from the operator settings. If that fails, for example because a member's
// token cannot be read, Roster.Run retries every two seconds.
func (ctl *Controller) updateRoster() error {
	if err := ctl.Roster.Update(); err != nil {
		return fmt.Errorf("%w: the request is stored, but has not taken effect yet: %w", admin.ErrUnavailable, err)
	}
	return nil
}

// checkAddable returns an error if the member or DNS name in l cannot be added to the pool.
//
// The assigner sends the contents of l's token file to the new member, so an arbitrary path could leak any file. The
// token file must therefore be named in the pool file, or be in the pool file's directory.
func (ctl *Controller) checkAddable(l admin.PoolLine) error {
	if ctl.Unlist != nil {
		return advice.Errorf("%w: the machines of this pool join with a token; %s", admin.ErrBadRequest, ctl.AddIndexer())
	}
	if l.Name() == "" {
		if err := roster.Validate([]admin.PoolMember{l.PoolMember}); err != nil {
			return fmt.Errorf("%w: %w", admin.ErrBadRequest, err)
		}
		if m, ok := ctl.Pool.Registry.Find(l.Admin, ""); ok {
			return fmt.Errorf("%w: the indexer at %s is already in the pool", admin.ErrRefused, m.Admin)
		}
	} else if slices.ContainsFunc(ctl.Roster.Lines(), func(f admin.PoolLine) bool { return f.Name() == l.Name() }) {
		return fmt.Errorf("%w: %s is already in the pool file", admin.ErrRefused, l.Name())
	}
	if l.TokenFile == "" {
		return nil
	}
	poolFile, err := filepath.Abs(ctl.PoolFile)
	beside := err == nil && ctl.PoolFile != "" && filepath.IsAbs(l.TokenFile) && filepath.Dir(l.TokenFile) == filepath.Dir(poolFile)
	if !beside && !slices.ContainsFunc(ctl.Roster.Lines(), func(f admin.PoolLine) bool { return f.TokenFile == l.TokenFile }) {
		return fmt.Errorf("%w: token-file %s: use an absolute path; the token file must be in the same directory as the pool file, "+
			"or be named in the pool file",
			admin.ErrNotAllowed, l.TokenFile)
	}
	if ctl.ReadToken == nil {
		return fmt.Errorf("%w: token files are not configured", admin.ErrBadRequest)
	}
	if _, err := ctl.ReadToken(l.TokenFile); err != nil {
		return fmt.Errorf("%w: %w", admin.ErrBadRequest, err)
	}
	return nil
}

func (ctl *Controller) removeMember(r *request) (Done, error) {
	dry, name := r.boolParam("dry-run", true), r.value("indexer")
	acceptLoss := r.boolParam("accept-loss", true)
	hasName := func(l admin.PoolLine) bool { return l.Name() != "" && l.Name() == name }
	if r.err == nil && slices.ContainsFunc(ctl.Requests.Current().Added, hasName) {
		return ctl.removeName(r, name, dry)
	}
	m := r.anyMember(name)
	if ctl.Unlist != nil && m.Up && !dry {
		if err := ctl.prepareExit(r, m); err != nil {
			return Done{}, err
		}
		m = r.anyMember(name)
	}
	if r.err != nil {
		return Done{DryRun: dry}, r.err
	}
	r.event.Indexer = m.ID()
	if err := ctl.Removable(m); err != nil {
		return Done{DryRun: dry}, err
	}
	done := Done{Text: fmt.Sprintf("indexer %s at %s is removed from the pool", m.Name(), m.Admin), DryRun: dry}
	missed := ctl.Pool.Lost.Missed(m.ID(), time.Now())
	switch {
	case m.LostDisk && !acceptLoss: // a repeated request finds the indexer in this state
		return Done{DryRun: dry}, advice.Errorf("%w: indexer %s has left the pool, and other indexers are still fetching content of %s "+
			"that only it had; wait for that, or give the content up with %s",
			admin.ErrRefused, m.Name(), text.Count(missed, "publisher"), advice.PoolAbandon.With(m.Name()))
	case m.LostDisk:
		done.Text = fmt.Sprintf("lost indexer %s is removed from the pool", m.Name())
		done.Note = fmt.Sprintf("the pool abandons content that only this indexer had, which affects %s", text.Count(missed, "publisher"))
	case missed > 0:
		done.Note = r.missedNote(missed, m.ID().String())
	case m.Publishers() > 0:
		done.Note = fmt.Sprintf("other indexers take over its %s", text.Count(m.Publishers(), "publisher"))
	}
	if dry {
		// Fail the dry run while the indexer is still draining. Scripts wait for the end of a drain by repeating the
		// dry run until it succeeds. The Helm chart does this before it stops the pod.
		if m.Up && m.Publishers() > 0 && ctl.Requests.Current().Drained(m.ID()) {
			return done, fmt.Errorf("%w: indexer %s is still draining: it still has %s",
				admin.ErrRefused, m.Name(), text.Count(m.Publishers(), "publisher"))
		}
		return done, nil
	}
	if err := ctl.requireApproval(r); err != nil {
		return done, err
	}
	if m.LostDisk {
		r.changesIntents = true
		return done, ctl.Pool.Lost.GiveUp(m.ID())
	}
	removal := intents.Removal{Admin: m.Admin, Indexer: m.ID(), Wish: r.origin()}
	ctl.Pool.History.Asked(m.ID(), m.Admin, removal.Wish)
	elsewhere := ctl.Roster.Elsewhere(m.Admin)
	unlist := elsewhere && ctl.Unlist != nil
	err := ctl.changeMembers(r, func(in *intents.Requests) error { return in.Remove(removal, elsewhere && !unlist) })
	if err != nil || !unlist {
		return done, err
	}
	if m.ID() == ctl.ID {
		// The indexers refuse this assigner once its own machine is unlisted, so they must get the change first.
		r.changesIntents = false
		if _, err := ctl.replicate(r.Context()); err != nil {
			return done, err
		}
	}
	return done, ctl.Unlist(m.Admin)
}

// prepareExit waits until lookups are complete without a machine that is about to be removed. An unlisted machine exits before the
// frontends learn of its removal, whereas a separate indexer runs until its operator stops it.
func (ctl *Controller) prepareExit(r *request, m pool.Seen) error {
	// exitHold covers the wait, and the time until all frontends have dropped the machine.
	const exitHold = 30 * time.Second
	delay := time.Until(ctl.Pool.History.NeededUntil(m.Admin))
	// With one replica, frontends need even an empty indexer, unless it has promised to ingest nothing.
	if ctl.Pool.Replicas() <= 1 && r.err == nil && ctl.Removable(m) == nil && ctl.requireApproval(r) == nil {
		ctx, cancel := context.WithTimeout(r.Context(), holdings.PollWithin)
		defer cancel()
		if m.Client.Hold(ctx, exitHold, "it is being removed from the pool") == nil { // a broken machine must be removable too
			delay = max(delay, holdings.HoldNoticeDelay)
		}
	}
	wait.For(r.Context(), delay)
	return r.Context().Err()
}

// missedNote explains what happens to publishers that have content only on removed indexers. Such an indexer no longer has
// an address, so the note names it by its peer ID.
func (r *request) missedNote(publishers int, id string) string {
	return r.suggest("some content of %s is only on a removed indexer, and other indexers are now fetching it. Until they finish, "+
		"%s shows the removed indexer as lost, and lookups that find nothing return 503. To give that content up, run %s",
		text.Count(publishers, "publisher"), advice.PoolList.With(), advice.PoolAbandon.With(id))
}

func (ctl *Controller) removeName(r *request, name string, dry bool) (Done, error) {
	done := Done{Text: "members at " + name + " are removed from the pool", DryRun: dry}
	missed := 0
	for _, m := range ctl.Roster.MembersOf(name) {
		if found, ok := ctl.Pool.Registry.Find(m.Admin, ""); ok {
			if err := ctl.Removable(found); err != nil {
				return Done{DryRun: dry}, err
			}
			missed += ctl.Pool.Lost.Missed(found.ID(), time.Now())
		}
	}
	if missed > 0 {
		done.Note = r.missedNote(missed, "PEER-ID")
	}
	if dry {
		return done, nil
	}
	if err := ctl.requireApproval(r); err != nil {
		return done, err
	}
	for _, m := range ctl.Roster.MembersOf(name) {
		ctl.Pool.History.Asked("", m.Admin, r.origin())
	}
	return done, ctl.changeMembers(r, func(in *intents.Requests) error {
		in.Unadd(func(l admin.PoolLine) bool { return l.Name() == name })
		return nil
	})
}

// Removable returns an error if removing the member would leave a publisher with too few complete replicas. It also
// returns an error if the member serves content that belongs to none of the publishers assigned to it.
func (ctl *Controller) Removable(m pool.Seen) error {
	if m.State == pool.StateStandalone {
		if err := checkStandaloneRemovable(m); err != nil {
			return err
		}
	}
	if m.ID() == "" {
		return nil
	}
	needing := plan.Needing(ctl.Pool.Planner.Peek(time.Now()), m.ID())
	if len(needing) == 0 {
		if content, remedy := m.UnassignedContent(); content != "" {
			return advice.Errorf("%w: content would disappear from lookups without indexer %s: %s; %s",
				admin.ErrRefused, m.Name(), content, remedy)
		}
		return nil
	}
	first := advice.Textf("drain it first (%s), and remove it when it is drained", advice.PoolDrain.With(m.Host()))
	if !m.Up {
		first = advice.Textf("it is not responding, so its publishers move to other indexers at %s: "+
			"remove the indexer after that time, or restart it so that it keeps its publishers", pool.Clock(m.LostAt))
	}
	return advice.Errorf("%w: removing indexer %s would leave too few replicas of %s (%s): %s",
		admin.ErrRefused, m.Name(), text.Count(len(needing), "publisher"), text.Some(needing, maxListed, ", "), first)
}

// checkStandaloneRemovable returns an error if a member that runs without --assigned-only has or may have content. Such
// a member reports no assigned publishers, but frontends still query it.
func checkStandaloneRemovable(m pool.Seen) error {
	operator, ok := m.Client.(admin.Operator)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), memberTimeout)
	defer cancel()
	stored, err := operator.Store(ctx)
	stopped := errors.Is(err, syscall.ECONNREFUSED)
	notSignpost := errors.Is(err, admin.ErrNotFound) || errors.Is(err, admin.ErrNotSupported)
	if stopped || notSignpost || err == nil && stored.Records == 0 {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%w: indexer %s runs standalone, and its store cannot be checked for content (%s): "+
			"try again, or stop it to abandon its content", admin.ErrRefused, m.Name(), pool.Cause(err))
	}
	return fmt.Errorf("%w: indexer %s runs standalone and has content that would disappear from lookups: "+
		"restart it with --assigned-only and drain it, or stop it to abandon that content", admin.ErrRefused, m.Name())
}

// callMember returns a command handler that makes one call to an indexer. successText is the text for the response,
// such as "is frozen".
func (ctl *Controller) callMember(successText string, call func(pool.Client, context.Context) error) func(*request) (Done, error) {
	return func(r *request) (Done, error) {
		m := r.anyMember(r.value("indexer"))
		if r.err != nil {
			return Done{}, r.err
		}
		r.event.Indexer = m.ID()
		if m.LostDisk {
			return Done{}, fmt.Errorf("%w: indexer %s: %s", admin.ErrUnavailable, m.Name(), m.Error)
		}
		ctl.Pool.History.Asked(m.ID(), m.Admin, r.origin())
		ctx, cancel := context.WithTimeout(r.Context(), memberTimeout)
		defer cancel()
		if err := call(m.Client, ctx); err != nil {
			ctl.Pool.History.Asked(m.ID(), m.Admin, intents.Wish{})
			return Done{}, fmt.Errorf("indexer %s: %w", m.Name(), advice.Reword(pool.WithCause(err), m.Direct))
		}
		return Done{Text: fmt.Sprintf("indexer %s %s", m.Name(), successText)}, nil
	}
}

// MergeMap merges the operator settings from a pool map. tokenFile is the token file of the indexer that stored the
// map.
//
// If the intents file was lost, the record of added members may be lost too. The first call then records an event for
// each indexer that has publishers in the map but is missing from the pool.
func (ctl *Controller) MergeMap(m *admin.PoolMap, tokenFile string) {
	err := ctl.Requests.MergeMap(m, tokenFile)
	if err == nil {
		err = ctl.updateRoster()
	}
	if err != nil {
		ctl.Logger.Warn("cannot yet add the members that are listed in the saved pool map", "err", err)
	}
	for _, mm := range m.Members {
		_, member := ctl.Pool.Registry.Find(mm.Admin, mm.ID)
		if member || len(mm.Publishers) == 0 || !ctl.Requests.Lost() || ctl.mapMerged {
			continue
		}
		remedy := fmt.Sprintf("add it to the pool again, with find=%s and admin=%s", mm.Find, mm.Admin)
		if ctl.Setup.Joined() {
			remedy = "restart it with --join"
		}
		ctl.Events.Add(events.Event{Kind: pool.EventMember, Indexer: mm.ID, Text: fmt.Sprintf(
			"an indexer with %s is listed in the saved assignments (pool map), but is not a member of the pool: "+
				"if it is still running, %s",
			text.Count(len(mm.Publishers), "publisher"), remedy)})
	}
	ctl.mapMerged = true
}
