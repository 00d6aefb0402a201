package owner

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSuggestedChownQuotesItsPath(t *testing.T) {
	const nobody = 65534
	dir := filepath.Join(t.TempDir(), "my data")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if os.Geteuid() != rootID || os.Chown(dir, nobody, nobody) != nil {
		t.Skip("only root can give a directory to another user")
	}
	want := "chown -R root '" + dir + "'"
	if err := Check(dir); err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("got %v, want an error that ends with %s", err, want)
	}
}
