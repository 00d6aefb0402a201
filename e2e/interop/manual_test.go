package interop

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestBoxoExampleInManualFindsContent runs the boxo example from doc/manual/clients.md, and checks that the example finds content that
// was published with "signpost publish".
func TestBoxoExampleInManualFindsContent(t *testing.T) {
	t.Parallel()
	pool := startPool(t, false)
	files := filepath.Join(workDir(t), "files")
	writeFiles(t, files)
	p := startPublish(t, filepath.Join(workDir(t), "data"), "--announce", pool.assigner.HTTP, "--find", pool.frontend.HTTP, files)

	manual, err := os.ReadFile("../../doc/manual/clients.md")
	if err != nil {
		t.Fatal(err)
	}
	_, example, found := strings.Cut(string(manual), "```go\nrouter, err := client.New(")
	example, _, closed := strings.Cut(example, "```")
	if !found || !closed {
		t.Fatal("doc/manual/clients.md has no such example")
	}
	program := `package main

import (
	"context"
	"fmt"
	"log"

	"github.com/ipfs/boxo/routing/http/client"
	"github.com/ipfs/boxo/routing/http/types"
	"github.com/ipfs/go-cid"
)

func main() {
	ctx, c := context.Background(), cid.MustParse("` + named(p.events, "added")[0].Roots[0] + `")
	router, err := client.New(` + strings.ReplaceAll(example, "http://FRONTEND:3000", pool.frontend.HTTP) + `}
`
	file := filepath.Join(workDir(t), "main.go")
	if err := os.WriteFile(file, []byte(program), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("go", "run", file).CombinedOutput()
	if want := p.info.ID.String() + " [transport-ipfs-gateway-http]\n"; err != nil || string(out) != want {
		t.Errorf("%v: %s, want %s", err, out, want)
	}
}
