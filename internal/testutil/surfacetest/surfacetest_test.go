package surfacetest

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestListKeepsRemovedNames(t *testing.T) {
	list := []string{"a", "b", "c //deprecated", "d optional"}
	now := []Promise{{Line: "b", Deprecated: true}, {Line: "c"}, {Line: "d"}, {Line: "e"}}
	merged, lost := Merge(list, now)
	if diff := cmp.Diff([]string{"a", "b //deprecated", "c", "d", "d optional", "e"}, merged); diff != "" {
		t.Errorf("merged (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff([]string{"a"}, lost); diff != "" {
		t.Errorf("lost (-want +got):\n%s", diff)
	}
}

func TestDeprecatedNamesSayWhatToUse(t *testing.T) {
	pages := map[string]string{"a.md": "Give --old.\n--old-one is fine.\n--old is deprecated: use --new.\n"}
	for text, want := range map[string]int{
		"`FILE` with peers":               0,
		"Deprecated: use --new. The peer": 1, // line 1 of a.md mentions --old without its replacement
		"Deprecated, it was slow":         1, // the text does not name a replacement
	} {
		if wrong := misleading(Described("signpost --old", "--old", text), pages); len(wrong) != want {
			t.Errorf("%q: %q, want %d", text, wrong, want)
		}
	}
}
