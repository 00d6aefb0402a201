package pool

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// TestAwaitCurrentPollsMembersInBackoff simulates a suspension of the assigner's process during a poll. The poll times out as soon as
// the process resumes, which puts the member into backoff. AwaitCurrent must not return before that member has been polled again, or
// an outdated member list would be served as complete.
func TestAwaitCurrentPollsMembersInBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool()
		p.cfg.PollInterval = 2 * time.Second
		p.cfg.Shared = func() bool { return true }
		p.SetMembers([]Connected{{PoolMember: admin.PoolMember{Admin: "http://a"}}}, time.Now())
		member := p.Registry.At("http://a")
		respond := func() { recordPoll(p, "http://a", &Facts{ID: "indexer"}, nil, time.Now()) }
		respond()
		select {
		case <-member.poll.wake: // discard any wake-up signal left over from the setup
		default:
		}

		poll, _, _, _ := p.Poller.StartPoll(member, time.Now())
		time.Sleep(6 * time.Second) // the suspension
		backoff := p.Poller.FinishPoll(member, poll, nil, context.DeadlineExceeded, time.Now())
		go func() {
			wait.Or(t.Context(), backoff, member.poll.wake)
			respond()
		}()

		p.AwaitCurrent(t.Context())
		if p.Freshness.CutOff(time.Now()) {
			t.Errorf("AwaitCurrent returned before the member was read again; Complete reports %v", p.Complete())
		}
	})
}
