package main

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/constant"
	"go/types"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/tools/go/packages"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
)

// TestCommandsStay holds doc/surface/commands.txt: commands and flags, settings of
// the configuration file, and environment variables.
func TestCommandsStay(t *testing.T) {
	app := newApp(io.Discard, io.Discard)
	app.Setup()
	now := flagPromises("signpost", app.Flags)
	var walk func(string, []*cli.Command)
	walk = func(above string, commands []*cli.Command) {
		for _, c := range commands {
			for _, name := range c.Names() {
				now = append(now, told(above+" "+name, above+" "+name, c.Usage))
			}
			now = append(now, flagPromises(above+" "+c.Name, c.Flags)...)
			walk(above+" "+c.Name, c.Subcommands)
		}
	}
	walk(app.Name, app.Commands)
	for _, r := range roles() {
		for name, f := range r.Flags() {
			now = append(now, told("setting "+r.Name+"."+name+" "+flagKind(f), r.Name+"."+name, f.(cli.DocGenerationFlag).GetUsage()))
		}
	}
	for name := range variables(loadGo(t).pkgs) {
		now = append(now, promise{line: "variable " + name})
	}
	for _, name := range upgradeVariables(t) {
		now = append(now, promise{line: "signpost pool upgrade --exec command gets " + name})
	}
	holdSurface(t, "commands.txt", now)
}

// flagPromises are the names of a command's flags with what they take, and the
// variables that stand for them.
func flagPromises(command string, flags []cli.Flag) (all []promise) {
	for _, f := range flags {
		doc := f.(cli.DocGenerationFlag)
		for _, name := range f.Names() {
			name = strings.Repeat("-", min(len(name), 2)) + name
			all = append(all, told(command+" "+name+" "+flagKind(f), name, doc.GetUsage()))
		}
		for _, name := range doc.GetEnvVars() {
			all = append(all, told(command+" variable "+name+" "+flagKind(f), name, doc.GetUsage()))
		}
	}
	return all
}

// flagKind is what a flag takes; how many bits that has does not count.
func flagKind(f cli.Flag) string {
	if _, list := f.(*settings.List); list {
		return "stringslice"
	}
	kind := strings.TrimSuffix(strings.TrimPrefix(fmt.Sprintf("%T", f), "*cli."), "Flag")
	return strings.ToLower(strings.TrimRight(kind, "0123456789"))
}

// libraryVariables are what a library reads when it is used by this name. They are
// those that the documents name, and AWS's own.
var libraryVariables = map[string][]string{
	"credentials.EnvAWS":             {"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"},
	"credentials.FileAWSCredentials": {"AWS_SHARED_CREDENTIALS_FILE", "AWS_PROFILE"},
	"credentials.IAM":                {"AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"},
	"trace.NewTracerProvider":        {"OTEL_TRACES_SAMPLER", "OTEL_TRACES_SAMPLER_ARG"},
}

var variableName = regexp.MustCompile(`^[A-Z][A-Z0-9_]{3,}$`)

// variables are the environment variables that the program reads besides those of its
// flags: texts that look like one, in files that read the environment.
func variables(pkgs []*packages.Package) map[string]bool {
	found := make(map[string]bool)
	for _, p := range pkgs {
		if p.Imports["testing"] != nil { // helpers of tests
			continue
		}
		for _, file := range p.Syntax {
			var texts []string
			reads := false
			ast.Inspect(file, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.BasicLit:
					if v := p.TypesInfo.Types[n].Value; v != nil && v.Kind() == constant.String && variableName.MatchString(constant.StringVal(v)) {
						texts = append(texts, constant.StringVal(v))
					}
				case *ast.SelectorExpr:
					name := types.ExprString(n)
					reads = reads || name == "os.Getenv" || name == "os.LookupEnv"
					if obj := p.TypesInfo.Uses[n.Sel]; obj != nil && obj.Pkg() != nil {
						for _, v := range libraryVariables[obj.Pkg().Name()+"."+obj.Name()] {
							found[v] = true
						}
					}
				}
				return true
			})
			for _, v := range texts {
				if reads {
					found[v] = true
				}
			}
		}
	}
	return found
}

// upgradeVariables are what the command of an upgrade is given.
func upgradeVariables(t *testing.T) []string {
	t.Helper()
	var out bytes.Buffer
	u := &follower{out: &out, restartCommand: []string{"env"}}
	if err := u.run(t.Context(), assigner.Task{Settings: &assigner.UpgradeSettings{BackWithin: time.Minute}}, assigner.TaskStep{}); err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile(`(?m)^UPGRADE_\w+`).FindAllString(out.String(), -1)
}
