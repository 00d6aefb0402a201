package main

import (
	"bytes"
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/testutil/surfacetest"
)

// TestCommandsStay compares doc/surface/commands.txt with the commands, flags, configuration settings and environment variables.
func TestCommandsStay(t *testing.T) {
	app := newApp(io.Discard, io.Discard)
	app.Setup()
	now := flagPromises("signpost", app.Flags)
	var walk func(string, []*cli.Command)
	walk = func(above string, commands []*cli.Command) {
		for _, c := range commands {
			for _, name := range c.Names() {
				now = append(now, surfacetest.Described(above+" "+name, above+" "+name, c.Usage))
			}
			now = append(now, flagPromises(above+" "+c.Name, c.Flags)...)
			walk(above+" "+c.Name, c.Subcommands)
		}
	}
	walk(app.Name, app.Commands)
	for _, r := range roles() {
		for name, f := range r.Flags() {
			usage := f.(cli.DocGenerationFlag).GetUsage()
			now = append(now, surfacetest.Described("setting "+r.Name+"."+name+" "+flagKind(f), r.Name+"."+name, usage))
		}
	}
	for name := range variables(t) {
		now = append(now, surfacetest.Promise{Line: "variable " + name})
	}
	for _, name := range upgradeVariables(t) {
		now = append(now, surfacetest.Promise{Line: "signpost pool upgrade --exec command gets " + name})
	}
	surfacetest.Check(t, "commands.txt", now)
}

// flagPromises returns the lines of doc/surface/commands.txt for flags. Each name and each environment variable of a flag gets a line,
// which includes the type of the flag's value.
func flagPromises(command string, flags []cli.Flag) (all []surfacetest.Promise) {
	for _, f := range flags {
		doc := f.(cli.DocGenerationFlag)
		for _, name := range f.Names() {
			name = strings.Repeat("-", min(len(name), 2)) + name
			all = append(all, surfacetest.Described(command+" "+name+" "+flagKind(f), name, doc.GetUsage()))
		}
		for _, name := range doc.GetEnvVars() {
			all = append(all, surfacetest.Described(command+" variable "+name+" "+flagKind(f), name, doc.GetUsage()))
		}
	}
	return all
}

// flagKind returns the type of a flag's value, without its bit size.
func flagKind(f cli.Flag) string {
	if _, list := f.(*settings.List); list {
		return "stringslice"
	}
	kind := strings.TrimSuffix(strings.TrimPrefix(fmt.Sprintf("%T", f), "*cli."), "Flag")
	return strings.ToLower(strings.TrimRight(kind, "0123456789"))
}

// libraryVariables maps an identifier from a library to the environment variables that the library reads when we use that identifier.
// It lists the variables that our docs mention, and the standard AWS variables.
var libraryVariables = map[string][]string{
	"credentials.EnvAWS":             {"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"},
	"credentials.FileAWSCredentials": {"AWS_SHARED_CREDENTIALS_FILE", "AWS_PROFILE"},
	"credentials.IAM":                {"AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"},
	"trace.NewTracerProvider":        {"OTEL_TRACES_SAMPLER", "OTEL_TRACES_SAMPLER_ARG"},
}

var variableName = regexp.MustCompile(`^[A-Z][A-Z0-9_]{3,}$`)

// variables returns the environment variables that the binary reads, apart from those of its flags.
func variables(t *testing.T) map[string]bool {
	t.Helper()
	const root = "../.."
	found := make(map[string]bool)
	err := filepath.WalkDir(root, func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && name != root && notInBinary.MatchString(entry.Name()) {
			return fs.SkipDir
		}
		if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, variable := range fileVariables(file) {
			found[variable] = true
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// notInBinary matches the names of directories that contain no code of the binary.
var notInBinary = regexp.MustCompile(`^(\..*|bin|e2e|testdata|testutil|.*test)$`)

// fileVariables returns the environment variables that file reads indirectly, through libraries. If the file calls os.Getenv or
// os.LookupEnv, the result also includes its string literals that look like names of environment variables.
func fileVariables(file *ast.File) []string {
	renamed := make(map[string]string) // from the name of a renamed import to the last element of its path
	for _, spec := range file.Imports {
		if spec.Name != nil {
			renamed[spec.Name.Name] = path.Base(strings.Trim(spec.Path.Value, `"`))
		}
	}
	var found, literals []string
	readsEnvironment := false
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BasicLit:
			if text, err := strconv.Unquote(n.Value); err == nil && variableName.MatchString(text) {
				literals = append(literals, text)
			}
		case *ast.SelectorExpr:
			qualifier := types.ExprString(n.X)
			name := cmp.Or(renamed[qualifier], qualifier) + "." + n.Sel.Name
			readsEnvironment = readsEnvironment || name == "os.Getenv" || name == "os.LookupEnv"
			found = append(found, libraryVariables[name]...)
		}
		return true
	})
	if readsEnvironment {
		return append(found, literals...)
	}
	return found
}

// upgradeVariables returns the environment variables that an upgrade passes to its restart command.
func upgradeVariables(t *testing.T) []string {
	t.Helper()
	var out bytes.Buffer
	u := &follower{out: &out, restartCommand: []string{"env"}}
	if err := u.run(t.Context(), assigner.Task{Settings: &assigner.UpgradeSettings{BackWithin: time.Minute}}, assigner.TaskStep{}); err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile(`(?m)^UPGRADE_\w+`).FindAllString(out.String(), -1)
}
