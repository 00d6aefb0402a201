package surface

import (
	"sync"
	"testing"

	"golang.org/x/tools/go/packages"
)

const module = "github.com/signpost-index/signpost/"

var loadOnce = sync.OnceValues(func() ([]*packages.Package, error) {
	return packages.Load(&packages.Config{Dir: "../..", Mode: packages.LoadSyntax}, "./...")
})

// loadProduct returns the packages of the root module, without their tests.
func loadProduct(t *testing.T) []*packages.Package {
	t.Helper()
	all, err := loadOnce()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range all {
		if len(p.Errors) > 0 {
			t.Fatal(p.Errors[0])
		}
	}
	return all
}
