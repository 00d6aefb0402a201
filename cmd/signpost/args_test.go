package main

import (
	"io"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestFlagsMayFollowArguments(t *testing.T) {
	tests := []struct{ in, want string }{
		{"signpost publish dir --wait", "signpost publish --wait dir"},
		{"signpost publish dir --data d other", "signpost publish --data d dir other"},
		{"signpost publish dir --data=d", "signpost publish --data=d dir"},
		{"signpost publish --wait dir -- --odd", "signpost publish --wait -- dir --odd"},
		{"signpost find CID --json --find http://x", "signpost find --json --find http://x CID"},
		{"signpost store remove-provider ID --admin http://x", "signpost store remove-provider --admin http://x ID"},
		{"signpost store check --detach", "signpost store check --detach"},
		{"signpost nonsense --x y", "signpost nonsense --x y"},
		{"signpost --version", "signpost --version"},
		{"signpost pool tasks --admin http://x pause T", "signpost pool tasks pause --admin http://x T"},
		{"signpost config show --json indexer --data d", "signpost config show indexer --json --data d"},
	}
	for _, tc := range tests {
		got := flagsFirst(newApp(io.Discard, io.Discard), strings.Fields(tc.in))
		if diff := cmp.Diff(strings.Fields(tc.want), got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", tc.in, diff)
		}
	}
}

// TestStrayArgumentsAreNamed checks that the error for unexpected arguments says what the command accepts.
func TestStrayArgumentsAreNamed(t *testing.T) {
	withoutSettings(t)
	for args, want := range map[string]string{
		"status a b":                             "takes [PEERID|CID], got 2 arguments",
		"config check indexr":                    `unknown role "indexr"`,
		"config check indexr with many more":     `unknown role "indexr"`,
		"config show indexr and many more words": `unknown role "indexr"`,
	} {
		var errs strings.Builder
		if code := run(append([]string{"signpost"}, strings.Fields(args)...), io.Discard, &errs); code != exitMisused || !strings.Contains(errs.String(), want) {
			t.Errorf("%s: %d %s", args, code, errs.String())
		}
	}
}
