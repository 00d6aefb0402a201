package keymap

import (
	"log/slog"
	"testing"

	"github.com/signpost-index/signpost/internal/testutil/foreigntest"
)

func TestOpenKeepsForeignFiles(t *testing.T) {
	for _, name := range []string{"keys-backup.txt", "keys-2024", manifestName, manifestName + "/x"} {
		m, _, err := Open(Config{Dir: foreigntest.Dir(t, name), Logger: slog.New(slog.DiscardHandler)})
		if err == nil {
			_ = m.Discard()
		}
	}
}
