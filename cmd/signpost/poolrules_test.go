package main

import (
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner"
)

func TestPolicyShowListsEveryKindOfRule(t *testing.T) {
	var page assigner.IntentsPage
	if got := otherRuleLines(page); got != "" {
		t.Errorf("a pool without rules shows %q", got)
	}
	denied := peer.ID("denied")
	page.Intents.Policy.Except = []peer.ID{denied}
	page.Settings = map[string]string{flagFollowOnly: "followed-peer", flagDenylist: "0123abcd"}
	got := otherRuleLines(page)
	for _, want := range []string{denied.String() + ", by pool deny", "followed-peer, by --follow-only", "0123abcd"} {
		if !strings.Contains(got, want) {
			t.Errorf("the rules do not contain %q:\n%s", want, got)
		}
	}
}
