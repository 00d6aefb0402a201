package e2e

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// typedAsTheyAre lists the pages whose commands a newcomer runs verbatim, from top to bottom. Each page maps to the heading of the only
// section to run, or to "" if the entire page is run.
var typedAsTheyAre = map[string]string{
	"../README.md": "", "../doc/manual/quickstart.md": "",
}

// typedLines returns the range [begin, end) of the lines of a page that a newcomer runs verbatim.
func typedLines(t *testing.T, page string) (begin, end int, typed bool) {
	t.Helper()
	heading, typed := typedAsTheyAre[page]
	if !typed {
		return 0, 0, false
	}
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	before, section, found := strings.Cut(string(text), heading)
	if heading == "" {
		return 0, len(text), true
	}
	if !found {
		t.Fatalf("%s has no section %s", page, strings.TrimSpace(heading))
	}
	section, _, _ = strings.Cut(section, "\n## ")
	begin = strings.Count(before, "\n") + 2
	return begin, begin + strings.Count(section, "\n") + 1, true
}

// TestDocNewcomerSucceeds simulates a newcomer with a clone of the repository, an empty home directory, the usual umask and one machine.
// The test differs from a real first run in only two ways: the binary is already built, and the port numbers are changed because other
// tests run concurrently.
func TestDocNewcomerSucceeds(t *testing.T) {
	t.Parallel()
	for page := range typedAsTheyAre {
		t.Run(filepath.Base(page), func(t *testing.T) {
			s := newNewcomer(t)
			begin, end, _ := typedLines(t, page)
			ran := 0
			for _, b := range blocks(t, page) {
				switch {
				case b.line < begin || b.line >= end:
					continue
				case b.daemon:
					s.start(page, b)
				default:
					s.run(page, b)
				}
				ran++
			}
			if ran == 0 {
				t.Error("nothing was run")
			}
		})
	}
}

// newNewcomer returns a sandbox that resembles a fresh clone, with a wrapper around the binary that replaces its default ports
// with free ones.
func newNewcomer(t *testing.T) *sandbox {
	t.Helper()
	s := emptySandbox(t)
	s.exact = true
	if err := os.CopyFS(filepath.Join(s.dir, "doc"), os.DirFS("../doc")); err != nil {
		t.Fatal(err)
	}
	port := make(map[string]string)
	for _, p := range []string{"3000", "3001", "3002", "3004", "3104", "4000", "4001", "4002", "5000", "5001", "5002"} {
		_, free, err := net.SplitHostPort(harness.FreeAddr(t))
		if err != nil {
			t.Fatal(err)
		}
		port[p], s.names["127.0.0.1:"+p] = free, "127.0.0.1:"+free
	}
	proc := filepath.Join(filepath.Dir(s.dir), "proc") // replaces /proc, so that health sees only this test's processes
	asks := fmt.Sprintf("export SIGNPOST_FIND=http://127.0.0.1:%s SIGNPOST_ANNOUNCE=http://127.0.0.1:%[1]s", port["3000"])
	text := strings.Join([]string{
		"#!/bin/sh", `case "$1" in`,
		"frontend) export SIGNPOST_LISTEN=:" + port["3000"] + ";;",
		"assigner) export SIGNPOST_LISTEN=:" + port["3001"] + " SIGNPOST_LISTEN_ADMIN=127.0.0.1:" + port["3004"] + ";;",
		"dev) export SIGNPOST_LISTEN=127.0.0.1:" + port["3000"] + " SIGNPOST_LISTEN_ANNOUNCE=127.0.0.1:" + port["3001"] + ";;",
		"publish) export SIGNPOST_LISTEN=127.0.0.1:" + port["3104"] + "; " + asks + ";;",
		"find | status) " + asks + ";;",
		"pool) export SIGNPOST_ADMIN=http://127.0.0.1:" + port["3004"] + ";;",
		"health) export HOST_PROC='" + proc + "';;",
		"esac", "ln -sfn /proc/$$ '" + proc + "'", `exec "` + harness.Binary + `" "$@"`, "",
	}, "\n")
	program := filepath.Join(s.dir, "bin", "signpost")
	if err := errors.Join(os.MkdirAll(filepath.Dir(program), 0o755), os.Mkdir(proc, 0o755)); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(program, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
	return s
}
