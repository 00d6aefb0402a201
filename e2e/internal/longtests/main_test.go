package main

import (
	"strings"
	"testing"
	"testing/fstest"
)

func moduleOf(sources map[string]string) fstest.MapFS {
	module := make(fstest.MapFS)
	for name, source := range sources {
		module[name] = &fstest.MapFile{Data: []byte("package p\n" + source)}
	}
	return module
}

func TestEveryTestThatDependsOnShortIsSelected(t *testing.T) {
	args, err := arguments(moduleOf(map[string]string{
		"a/direct_test.go": `
			func TestMarked(t *testing.T) { slowtest.Mark(t) }
			func TestSized(t *testing.T) { _ = testing.Short() }
			// TestPlain mentions slowtest.Mark only in a comment.
			func TestPlain(t *testing.T) {}`,
		"a/indirect_test.go": `
			func TestThroughMethod(t *testing.T) { new(model).play() }
			func FuzzThroughVariable(f *testing.F) { _ = cases }`,
		"a/helpers_test.go": `
			var cases = []func() int{steps}
			func steps() int { return slowtest.Size(1, 2) }
			func (m *model) play() { steps() }`,
		"b/main_test.go": `
			func TestMain(m *testing.M) { _ = testing.Short() }
			func TestAfterMain(t *testing.T) {}`,
		"c/plain_test.go":            `func TestOfOtherPackage(t *testing.T) { steps() }`,
		"nested/go.mod":              "",
		"nested/nested_test.go":      `func TestOfOtherModule(t *testing.T) { slowtest.Mark(t) }`,
		slowtestDir + "/slowtest.go": `func Mark() { _ = testing.Short() }`,
	}))
	const want = "-run ^(FuzzThroughVariable|TestAfterMain|TestMarked|TestSized|TestThroughMethod)$ ./a ./b"
	if got := strings.Join(args, " "); err != nil || got != want {
		t.Errorf("got %q and the error %v, want %q", got, err, want)
	}
}

// The tests that call a helper in another package would silently lose their long forms.
func TestSharedHelpersMustNotDependOnShort(t *testing.T) {
	_, err := arguments(moduleOf(map[string]string{
		"a/a_test.go":      `func TestMarked(t *testing.T) { slowtest.Mark(t) }`,
		"helper/helper.go": `func Steps() int { return slowtest.Size(1, 2) }`,
	}))
	if err == nil || !strings.Contains(err.Error(), "helper/helper.go") {
		t.Errorf("got the error %v, want one that names the helper's file", err)
	}
}
