package chains_test

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func TestLongErrorIsTruncatedBetweenCharacters(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	text := "x" + strings.Repeat("é", rows.MaxReasonBytes)
	storetest.Must(t, s.Chains.SetError("pub", text, storetest.Time))
	got := s.Known("pub").Info.LastError
	if !utf8.ValidString(got) || got != text[:rows.MaxReasonBytes-1] {
		t.Errorf("stored %d bytes (valid UTF-8: %t), want the first %d", len(got), utf8.ValidString(got), rows.MaxReasonBytes-1)
	}
}
