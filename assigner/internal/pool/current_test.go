package pool

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/wait"
)

// A poll that is in progress when the process is suspended times out as soon as it resumes, and the member enters
// backoff. The member list must not be served as complete before that member has been read again.
func TestAwaitCurrentPollsMembersInBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool()
		p.cfg.PollInterval = 2 * time.Second
		p.cfg.Shared = func() bool { return true }
		p.SetMembers([]Connected{{PoolMember: admin.PoolMember{Admin: "http://a"}}}, time.Now())
		member := p.At("http://a")
		respond := func() { p.Learn("http://a", &Facts{ID: "indexer"}, nil, time.Now()) }
		respond()
		select {
		case <-member.poll.wake: // discard any poll request from the start
		default:
		}

		poll, _, _, _ := p.startPoll(member, time.Now())
		time.Sleep(6 * time.Second) // the suspension
		backoff := p.finishPoll(member, poll, nil, context.DeadlineExceeded, time.Now())
		go func() {
			wait.Or(t.Context(), backoff, member.poll.wake)
			respond()
		}()

		p.AwaitCurrent(t.Context())
		if p.CutOff(time.Now()) {
			t.Errorf("AwaitCurrent returned before the member was read again; Complete reports %v", p.Complete())
		}
	})
}
