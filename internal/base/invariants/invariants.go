// Package invariants tells the code that checks an invariant whether a violation should panic.
package invariants

import (
	"runtime/debug"
	"strings"
)

// Fatal reports whether a violated invariant should panic. That is the case only in the tests of this repository, which include the
// simulator. Releases, programs that embed our packages, and the tests of those programs keep running.
func Fatal() bool { return isOwnTestBinary }

var isOwnTestBinary = func() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && isOwnTest(info.Path)
}()

// isOwnTest reports whether a main package is one that "go test" has generated for a package of this repository.
func isOwnTest(mainPackage string) bool {
	tested, isTest := strings.CutSuffix(mainPackage, ".test")
	return isTest && strings.HasPrefix(tested+"/", "github.com/signpost-index/signpost/")
}
