package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/testutil/advicetest"
)

// mentioned matches the words that follow the name of the binary. A formatting verb stands for words that are not known.
var mentioned = regexp.MustCompile(`\bsignpost((?: [a-z%][a-z-]*)+)`)

// callsDaemon reports whether words start with a command that must be told how to reach a daemon, or might do so once formatted.
func callsDaemon(app *cli.App, words []string) bool {
	cmd := &cli.Command{Subcommands: app.Commands}
	for i, word := range words {
		if i > 0 && strings.HasPrefix(word, "%") && len(cmd.Subcommands) > 0 {
			return true
		}
		below := cmd.Command(word)
		if below == nil {
			break
		}
		cmd = below
	}
	return definesFlag(cmd, flagAdmin)
}

func definesFlag(cmd *cli.Command, name string) bool {
	return slices.ContainsFunc(cmd.Flags, func(f cli.Flag) bool { return slices.Contains(f.Names(), name) })
}

// messagesIn calls found with each string of a Go file that can be part of a message. It joins concatenations. It skips comparisons, and
// the help texts of commands, flags and metrics, which describe commands in general.
func messagesIn(root ast.Node, isHelp bool, found func(token.Pos, string)) {
	ast.Inspect(root, func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.FuncDecl:
			results := n.Type.Results
			if results.NumFields() == 1 && helpTypes.MatchString(types.ExprString(results.List[0].Type)) {
				messagesIn(n.Body, true, found)
				return false
			}
		case *ast.FuncLit: // such as the action of a command
			messagesIn(n.Body, false, found)
			return false
		case *ast.CaseClause:
			messagesIn(&ast.BlockStmt{List: n.Body}, isHelp, found)
			return false
		case *ast.KeyValueExpr:
			return types.ExprString(n.Key) != "Help"
		case *ast.CallExpr:
			return types.ExprString(n.Fun) != "prometheus.NewDesc"
		case *ast.BinaryExpr:
			if n.Op == token.ADD && !isHelp {
				found(n.Pos(), concatenation(n))
			}
			return n.Op != token.EQL && n.Op != token.NEQ
		case *ast.BasicLit:
			if !isHelp {
				found(n.Pos(), concatenation(n))
			}
		}
		return true
	})
}

var helpTypes = regexp.MustCompile(`cli\.(App|Command|Flag)$`)

// concatenation returns the value of a sum of strings, with %s for each operand that is not a literal.
func concatenation(expr ast.Expr) string {
	switch e := expr.(type) {
	case *ast.BinaryExpr:
		return concatenation(e.X) + concatenation(e.Y)
	case *ast.BasicLit:
		value, _ := strconv.Unquote(e.Value) // empty for a number
		return value
	}
	return "%s"
}

var (
	plainFormatter = regexp.MustCompile(`^(fmt\.\w+|misused|\w+\.(Line|say))$`)
	catalogCommand = regexp.MustCompile(`^advice\.\w+\.With$`)
)

// untypedCommandsIn returns the places where a command of the catalog is formatted into a plain string.
func untypedCommandsIn(file *ast.File) (places []token.Pos) {
	for node := range ast.Preorder(file) {
		call, ok := node.(*ast.CallExpr)
		if !ok || !plainFormatter.MatchString(types.ExprString(call.Fun)) {
			continue
		}
		for _, arg := range call.Args {
			if inner, ok := arg.(*ast.CallExpr); ok && catalogCommand.MatchString(types.ExprString(inner.Fun)) {
				places = append(places, arg.Pos())
			}
		}
	}
	return places
}

// TestMessagesUseTheCatalog keeps a new suggestion from escaping TestSuggestedCommandsConnect, which runs the catalog of package advice.
func TestMessagesUseTheCatalog(t *testing.T) {
	app, files := newApp(io.Discard, io.Discard), token.NewFileSet()
	check := func(where, message string) {
		for _, match := range mentioned.FindAllStringSubmatch(message, -1) {
			if callsDaemon(app, strings.Fields(match[1])) {
				t.Errorf("%s: %q lacks the flags that its reader needs; take it from internal/base/advice/commands.go", where, match[0])
			}
		}
	}
	const root = "../../"
	// The banner of signpost dev describes a pool whose addresses it has just chosen.
	skipped := []string{"e2e", "doc", "internal/base/advice", "internal/testutil", "cmd/signpost/dev.go"}
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || path == root:
			return err
		case slices.Contains(skipped, strings.TrimPrefix(path, root)) || entry.Name()[0] == '.' || entry.Name() == "testdata":
			if entry.IsDir() {
				return fs.SkipDir
			}
		case strings.HasSuffix(path, ".html"), strings.HasSuffix(path, ".js"):
			content, err := os.ReadFile(path)
			check(path, string(content))
			return err
		case strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go"):
			file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
			messagesIn(file, false, func(at token.Pos, message string) { check(files.Position(at).String(), message) })
			for _, at := range untypedCommandsIn(file) {
				t.Errorf("%s: this command is not completed for its reader; use advice.Textf or advice.Errorf", files.Position(at))
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestGeneralRemediesHoldInEveryDeployment checks the remedies that are shown without knowing how the daemon was started, as in alerts.
func TestGeneralRemediesHoldInEveryDeployment(t *testing.T) {
	app := newApp(io.Discard, io.Discard)
	neverUnderServe := []health.Code{health.FilterFailed, health.FilterBehind, health.PoolFileStale}
	for _, d := range health.Definitions() {
		for _, command := range advicetest.CommandsIn(d.Remedy) {
			if command != advice.Health.With().String() {
				t.Errorf("%s: %q needs flags that depend on the deployment; pass that remedy to health.NewOn", d.Code, command)
			}
		}
		if slices.Contains(neverUnderServe, d.Code) {
			continue
		}
		if strings.Contains(d.Remedy, "pool file") {
			t.Errorf("%s: signpost serve has no pool file", d.Code)
		}
		for _, flag := range regexp.MustCompile(`--([a-z0-9-]+)`).FindAllStringSubmatch(d.Meaning+" "+d.Remedy, -1) {
			has := func(daemon string) bool { return definesFlag(app.Command(daemon), flag[1]) }
			if !has("serve") || !slices.ContainsFunc([]string{"indexer", "assigner", "frontend"}, has) {
				t.Errorf("%s: %s does not exist in every deployment", d.Code, flag[0])
			}
		}
	}
}
