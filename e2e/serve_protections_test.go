package e2e

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestServeRestoresProtectionsWithoutTheirMember removes the only machine that has the weakening flags. The other one is never restarted by
// the operator.
func TestServeRestoresProtectionsWithoutTheirMember(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	first := harness.StartServed(t, dir, "first", "--allow-private", "--any-publisher", "--grace", "7m")
	second := harness.StartServed(t, dir, "second", first.JoinFlags()...)
	publishAndFind(t, second.HTTP, "at a private address")
	second.AwaitOutput(t, "pool list", "the pool would survive")
	if out := second.Run(t, "policy", "show", "--json", "--admin", second.Pool).Stdout; !strings.Contains(out, `"Publish":true`) {
		t.Errorf("while a member has --any-publisher, the other's policy is %s", out)
	}

	second.Expect(t, "pool drain "+first.Pool, 0)
	harness.Eventually(t, "the first machine is removed", func() error {
		if r := second.Run(t, "pool", "remove", first.Pool); r.Code != 0 {
			return errors.New(r.Stderr)
		}
		return nil
	})
	harness.Within(t, 2*harness.Patience, "publishers need the provider's consent again", func() error {
		if r := second.Run(t, "policy", "show", "--json", "--admin", second.Pool); !strings.Contains(r.Stdout, `"Publish":false`) {
			return fmt.Errorf("got %+v", r)
		}
		return nil
	})
	second.AwaitOutput(t, "pool list", "7m") // other settings of a former member stay
	b := harness.NewLedger(t, "refused")
	b.Publish(1)
	b.Announce(second.HTTP)
	second.AwaitOutput(t, "status --state all", b.ID.String(), "never fetched: address is not on the public internet")
}
