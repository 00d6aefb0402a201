package main

import (
	"strings"
	"testing"
	"testing/fstest"
)

func module(files map[string]string) fstest.MapFS {
	m := make(fstest.MapFS)
	for name, text := range files {
		m[name] = &fstest.MapFile{Data: []byte(text)}
	}
	return m
}

func TestSelectsWhatTheRacePassSkipsOrShortens(t *testing.T) {
	args, err := arguments(module(map[string]string{
		"a/a_test.go": `package a
			func TestDirect() { if testing.Short() {} }
			func TestSequential() { race.SkipSequential(t) }
			func TestIndirect() { newRunner().run() }
			func TestPlain() { slowtest.Mark(t) }`,
		"a/helper_test.go": `package a
			var rounds = func() bool { return race.Enabled }
			func (r runner) run() { rounds() }`,
		"b/b_test.go":          "package b; func TestMain() { testing.Short() }; func FuzzAfterMain() {}",
		"c/c.go":               "//go:build linux && !race\n\npackage c",
		"c/c_test.go":          "package c; func TestOtherFiles() {}",
		"d/d_test.go":          "package d; func TestOtherPackage() { run() }",
		"nested/go.mod":        "module nested",
		"nested/n_test.go":     "package n; func TestNested() { testing.Short() }",
		"d/testdata/t_test.go": "not Go",
	}))
	if err != nil {
		t.Fatal(err)
	}
	const want = "-run=^(FuzzAfterMain|TestDirect|TestIndirect|TestOtherFiles|TestSequential)$ ./c ./b ./a"
	if got := strings.Join(args, " "); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestRejectsMarkersInSharedHelpers(t *testing.T) {
	_, err := arguments(module(map[string]string{"helper/helper.go": "package helper; func Rounds() { testing.Short() }"}))
	if err == nil || !strings.Contains(err.Error(), "helper/helper.go") {
		t.Errorf("got %v, want an error that names the file", err)
	}
}
