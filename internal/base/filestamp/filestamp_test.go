package filestamp

import (
	"os"
	"path/filepath"
	"testing"
)

func TestFileIsReadOnceStable(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pool")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var l Looks
	look := func(want bool, when string) {
		t.Helper()
		if got := l.Changed(Stamp{}.And(file)); got != want {
			t.Errorf("changed %v %s", got, when)
		}
	}
	write("a")
	l.Use(Stamp{}.And(file))
	look(false, "at first")
	write("ab")
	look(false, "at the first look after a change")
	write("abc")
	look(false, "while it is being written")
	look(true, "once it stays the same")
	l.Use(Stamp{}.And(file))
	look(false, "once it is in use")
	l.Failed()
	look(true, "although it cannot be used")
	l.Use(Stamp{}.And(file))
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	look(false, "right after the file is gone")
	look(true, "once it stays away")
}
