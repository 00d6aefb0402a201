package repository

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// unboundedParser matches calls that convert an identifier of any length, which takes quadratic time.
var unboundedParser = regexp.MustCompile(
	`\b(peer\.(Decode|IDFromBytes|AddrInfoFromString)|cid\.(Decode|Parse)|multihash\.FromB58String|multiaddr\.NewMultiaddr(Bytes)?)\(`)

// TestIdentifiersAreParsedWithLimits checks that daemons and libraries parse identifiers only through package userinput, which checks
// their length first. The commands are exempt, because they parse their operator's own arguments and files.
func TestIdentifiersAreParsedWithLimits(t *testing.T) {
	exempt := map[string]bool{"cmd": true, "e2e": true, "internal/testutil": true, "internal/base/userinput": true}
	err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		name, _ := filepath.Rel("..", path)
		if exempt[name] {
			return filepath.SkipDir
		}
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		b, err := os.ReadFile(path)
		if found := unboundedParser.Find(b); found != nil {
			t.Errorf("%s calls %s): use the function of package userinput instead", name, found)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
