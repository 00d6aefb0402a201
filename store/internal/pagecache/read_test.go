//go:build linux && !race

package pagecache

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestReadIsAllOrNothing(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	must(t, err)
	defer f.Close()
	const at = 5<<30 + 4096 // needs more than 32 bits; the file is sparse up to here
	want, got := bytes.Repeat([]byte("page"), 1024), make([]byte, 4096)
	_, err = f.WriteAt(want, at)
	must(t, err)
	_, err = unix.Preadv2(int(f.Fd()), [][]byte{got}, at, unix.RWF_NOWAIT) // not every file system supports this flag
	clear(got)
	var c Reader
	if read := c.Read(f.Fd(), got, at); read != (err == nil) || read && !bytes.Equal(got, want) {
		t.Errorf("read: %v, %q…; preadv2 says %v", read, got[:8], err)
	}
	if c.Read(f.Fd(), got, at+1) {
		t.Error("read beyond the end")
	}
	if read := c.Read(f.Fd(), got, at); read != (err == nil) {
		t.Errorf("read after a single miss: %v", read)
	}
	for range 2 * maxBackoff {
		c.Read(f.Fd(), got, at+1)
	}
	skipped := 0
	for skipped <= maxBackoff && !c.Read(f.Fd(), got, at) {
		skipped++
	}
	if err == nil && (skipped < 100 || skipped > maxBackoff) {
		t.Errorf("%d reads are skipped after many misses", skipped)
	}
	if c.Read(^uintptr(0), got, 0) {
		t.Error("read without a file")
	}
}
