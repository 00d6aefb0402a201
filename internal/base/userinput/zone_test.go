package userinput_test

import (
	"strings"
	"testing"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

func TestZoneHasOneSpelling(t *testing.T) {
	for input, want := range map[string]string{"": "", " ": "", "eu-west-1a": "eu-west-1a", " EU-West-1a\r\n": "eu-west-1a"} {
		if got, err := userinput.Zone(input); got != want || err != nil {
			t.Errorf("Zone(%q) = %q, %v; want %q", input, got, err, want)
		}
	}
	for _, input := range []string{"a,b", "rack 1", `"a"`, "$(ZONE)", "eu–west", "-a", strings.Repeat("a", 64)} {
		if got, err := userinput.Zone(input); err == nil {
			t.Errorf("Zone(%q) = %q, want an error", input, got)
		}
	}
}
