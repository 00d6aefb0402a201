package secretfile

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestWarningsMatchTheMode(t *testing.T) {
	defer slog.SetDefault(slog.Default())
	for mode, want := range map[os.FileMode]string{
		0o600: "", 0o640: "", 0o660: "", 0o770: "", 0o711: "",
		0o644: "was readable by other users", 0o666: "was readable by other users", 0o602: "was writable by other users",
	} {
		var log strings.Builder
		slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))
		file := filepath.Join(t.TempDir(), "secret")
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(file, mode); err != nil {
			t.Fatal(err)
		}
		if _, err := Read(file); err != nil {
			t.Fatal(err)
		}
		if got := log.String(); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("mode %o: the log has %q, want %q", mode, got, want)
		}
		if info, err := os.Stat(file); err != nil || info.Mode().Perm() != mode&0o740 {
			t.Errorf("mode %o: got %v, %v, want mode %o", mode, info, err, mode&0o740)
		}
	}
}
