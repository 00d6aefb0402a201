package pool

import (
	"context"
	"errors"
	"fmt"
	"io"
	"syscall"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/plan"
)

// brokenSource is a Client whose Close calls fail, as if the indexer had been killed.
type brokenSource struct {
	Client
	err error
}

func (s brokenSource) Close(context.Context, []peer.ID) ([]admin.Offer, error) { return nil, s.err }

// TestStepFailureAtSourceDoesNotImplicateTarget covers a handoff whose source dies before it responds. The target was never called, so
// the pool must neither wait for it nor withhold steps from it. The source is retried after a backoff.
func TestStepFailureAtSourceDoesNotImplicateTarget(t *testing.T) {
	for name, broken := range map[string]error{
		"refused":  syscall.ECONNREFUSED,
		"cut off":  io.ErrUnexpectedEOF,
		"too late": context.DeadlineExceeded,
	} {
		t.Run(name, func(t *testing.T) {
			now := time.Now()
			p := newPool()
			source, target := newMember(now), newMember(now)
			source.facts, target.facts = &Facts{ID: "source"}, &Facts{ID: "target"}
			p.Registry.members = []*Member{source, target}
			s := plan.Step{Kind: plan.Handoff, Publisher: "publisher", Indexer: "target", From: "source"}
			target.steps.underway[s.Publisher] = &Underway{Step: s}
			task := call{Kind: plan.Handoff, Steps: []plan.Step{s}, From: brokenSource{err: fmt.Errorf("call: %w", broken)}, Handoff: admin.Handoff{FrozenID: "source"}}
			out, err := task.Do(t.Context(), nil)
			if !errors.Is(err, broken) {
				t.Fatalf("call: %v, want %v", err, broken)
			}
			p.Executor.finishCall(target, task, out, err, now)
			if u := target.steps.underway[s.Publisher]; u != nil {
				t.Errorf("the step is still waited for: %+v", u)
			}
			if now.Before(target.steps.backoffUntil) || target.steps.refused[s.Publisher] != nil {
				t.Errorf("the target is held responsible: no steps for %v, refusal %+v", target.steps.backoffUntil.Sub(now), target.steps.refused[s.Publisher])
			}
			if r := source.steps.refused[s.Publisher]; r == nil || !now.Before(r.until) {
				t.Errorf("the source is asked again at once: %+v", r)
			}
		})
	}
}
