// Package golden compares generated text with a file in the repository. With SIGNPOST_GOLDEN=write, it updates the file instead.
package golden

import (
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// Check reports an error unless the file has the given text.
func Check(t *testing.T, file, text string) {
	t.Helper()
	if os.Getenv("SIGNPOST_GOLDEN") == "write" {
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(content), text); diff != "" {
		t.Errorf("%s differs from the code (-file +code); run make golden and read the diff:\n%s", file, diff)
	}
}
