package surface

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/types"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/tools/go/packages"

	"github.com/signpost-index/signpost/internal/testutil/golden"
)

// TestMetricsAreInTheDocs checks doc/reference/metrics.md. It reads the code that creates the metrics, because a registry omits vectors
// that have no series yet.
func TestMetricsAreInTheDocs(t *testing.T) {
	rows := make(map[string]string) // rows of the table in metrics.md, keyed by metric name
	add := func(m metric) {
		rows[m.name] = fmt.Sprintf("| `%s` | %s | %s | %s |\n", m.name, m.kind, strings.Join(m.labels, ", "), strings.ReplaceAll(m.help, "|", "\\|"))
	}
	for _, p := range loadProduct(t) {
		s := newMetricSource(p)
		for _, file := range p.Syntax {
			ast.PreorderStack(file, nil, func(n ast.Node, stack []ast.Node) bool {
				if field, ok := n.(*ast.Field); ok && field.Tag != nil {
					if m, listed := listedMetric(field); listed {
						add(m)
					}
				}
				call, ok := n.(*ast.CallExpr)
				if !ok || p.Name == "metrics" {
					return true
				}
				for _, with := range s.callers(call, stack) {
					m, made := s.metric(call, with)
					if made && (m.name == "" || m.kind == "") {
						t.Errorf("%s: the name, type or labels of this metric cannot be read from the code; make them constants, or arguments of a function that makes it",
							p.Fset.Position(call.Pos()))
					} else if made {
						add(m)
					}
				}
				return true
			})
		}
	}

	var page strings.Builder
	page.WriteString("# Metrics\n\nEvery metric with its help text; a test writes this page (`make golden`). Those to watch are in [monitoring.md](monitoring.md).\n")
	part := ""
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		if p := strings.Split(name, "_")[1]; p != part {
			part = p
			fmt.Fprintf(&page, "\n## %s\n\n| metric | type | labels | meaning |\n|---|---|---|---|\n", part)
		}
		page.WriteString(rows[name])
	}
	golden.Check(t, "../../doc/reference/metrics.md", page.String())
}

type metric struct {
	name, kind, help string
	labels           []string
}

// listedMetric returns the metric that a struct field's tag declares for package internal/base/metrics.
func listedMetric(field *ast.Field) (m metric, listed bool) {
	tag := reflect.StructTag(strings.Trim(field.Tag.Value, "`"))
	m.name, listed = tag.Lookup("metric")
	m.help, m.labels = tag.Get("help"), strings.Fields(tag.Get("labels"))
	_, kind, _ := strings.Cut(types.ExprString(field.Type), ".")
	m.kind = strings.ToLower(strings.TrimSuffix(kind, "Vec"))
	return m, listed
}

// arguments maps the parameters of a function to the arguments of one call.
type arguments map[types.Object][]ast.Expr

// metricSource holds the definitions of the names in one package.
type metricSource struct {
	info   *types.Info
	values map[types.Object]ast.Expr        // the initializer of each variable
	calls  map[types.Object][]*ast.CallExpr // the calls of each function or function variable
	kinds  map[types.Object]string          // the type of each metric that is created from a Desc
}

func newMetricSource(p *packages.Package) *metricSource {
	s := &metricSource{info: p.TypesInfo, values: make(map[types.Object]ast.Expr), calls: make(map[types.Object][]*ast.CallExpr), kinds: make(map[types.Object]string)}
	for _, file := range p.Syntax {
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.AssignStmt:
				for i, to := range n.Lhs {
					if name, ok := to.(*ast.Ident); ok && len(n.Lhs) == len(n.Rhs) && s.info.Defs[name] != nil {
						s.values[s.info.Defs[name]] = n.Rhs[i]
					}
				}
			case *ast.ValueSpec:
				for i, value := range n.Values {
					s.values[s.info.Defs[n.Names[i]]] = value
				}
			case *ast.CallExpr:
				if name, ok := n.Fun.(*ast.Ident); ok {
					s.calls[s.info.Uses[name]] = append(s.calls[s.info.Uses[name]], n)
				}
				if m := constMetric.FindStringSubmatch(s.made(n)); m != nil {
					if m[1] == "Metric" {
						m[1] = strings.TrimSuffix(types.ExprString(n.Args[1])[len("prometheus."):], "Value")
					}
					if desc, ok := n.Args[0].(*ast.Ident); ok {
						s.kinds[s.info.Uses[desc]] = strings.ToLower(m[1])
					}
				}
			}
			return true
		})
	}
	return s
}

var (
	constMetric = regexp.MustCompile(`^(?:Must)?NewConst(Metric|Histogram|Summary)$`)
	newMetric   = regexp.MustCompile(`^New(Counter|Gauge|Histogram|Summary|Untyped)(?:Vec|Func)?$`)
)

// made returns the name of the called function if it belongs to the Prometheus client, and "" otherwise.
func (s *metricSource) made(call *ast.CallExpr) string {
	if sel, ok := call.Fun.(*ast.SelectorExpr); ok {
		if f := s.info.Uses[sel.Sel]; f != nil && f.Pkg() != nil && strings.HasPrefix(f.Pkg().Path(), "github.com/prometheus/client_golang/") {
			return f.Name()
		}
	}
	return ""
}

// callers resolves the arguments of a Prometheus call inside a helper function that forwards its own parameters. It returns one set of
// arguments for each call of the helper. It returns a single empty set if there is no such helper, or if the helper has no callers.
func (s *metricSource) callers(call *ast.CallExpr, stack []ast.Node) (all []arguments) {
	if s.made(call) == "" {
		return nil
	}
	for _, n := range slices.Backward(stack) {
		var f types.Object
		var params *ast.FieldList
		switch n := n.(type) {
		case *ast.FuncDecl:
			f, params = s.info.Defs[n.Name], n.Type.Params
		case *ast.FuncLit:
			params = n.Type.Params
			for obj, value := range s.values {
				if value == n {
					f = obj
				}
			}
		}
		if f == nil || !s.uses(call, params) {
			continue
		}
		if len(s.calls[f]) == 0 {
			break // the helper is never called, so its arguments are unknown
		}
		for _, from := range s.calls[f] {
			with, at := make(arguments), 0
			for _, field := range params.List {
				for _, name := range field.Names {
					if _, variadic := field.Type.(*ast.Ellipsis); variadic {
						with[s.info.Defs[name]] = from.Args[at:]
						break
					}
					with[s.info.Defs[name]] = from.Args[at : at+1]
					at++
				}
			}
			all = append(all, with)
		}
		return all
	}
	return []arguments{nil}
}

// uses reports whether a call refers to any of the string parameters in params.
func (s *metricSource) uses(call *ast.CallExpr, params *ast.FieldList) (found bool) {
	for _, field := range params.List {
		for _, name := range field.Names {
			ast.Inspect(call, func(n ast.Node) bool {
				used, ok := n.(*ast.Ident)
				found = found || ok && s.info.Uses[used] == s.info.Defs[name] && strings.HasSuffix(types.ExprString(field.Type), "string")
				return !found
			})
		}
	}
	return found
}

// metric returns the metric that a call creates, if any.
func (s *metricSource) metric(call *ast.CallExpr, with arguments) (m metric, made bool) {
	function := s.made(call)
	if function == "NewDesc" {
		for obj, value := range s.values {
			if value == call {
				m.kind = s.kinds[obj]
			}
		}
		m.name, m.help = s.text(call.Args[0], with), s.text(call.Args[1], with)
		return s.labelled(m, call.Args[2], with), true
	}
	kind := newMetric.FindStringSubmatch(function)
	if kind == nil {
		return m, false
	}
	opts := call.Args[0]
	if name, ok := opts.(*ast.Ident); ok { // the options are passed in a variable, so use its initializer
		opts = s.values[s.info.Uses[name]]
	}
	options, ok := opts.(*ast.CompositeLit)
	if !ok {
		return m, true
	}
	given := make(map[string]string)
	for _, option := range options.Elts {
		option := option.(*ast.KeyValueExpr)
		given[option.Key.(*ast.Ident).Name] = s.text(option.Value, with)
	}
	m.name, m.help, m.kind = prometheus.BuildFQName(given["Namespace"], given["Subsystem"], given["Name"]), given["Help"], strings.ToLower(kind[1])
	if strings.HasSuffix(function, "Vec") {
		m = s.labelled(m, call.Args[1], with)
	}
	return m, true
}

// labelled returns m with its labels set. It clears the name if the labels cannot be determined.
func (s *metricSource) labelled(m metric, labels ast.Expr, with arguments) metric {
	m.labels = s.texts(labels, with)
	if slices.Contains(m.labels, "") || len(m.labels) == 0 && types.ExprString(labels) != "nil" {
		m.name = ""
	}
	return m
}

// text evaluates a string expression. It returns "" if the value cannot be determined.
func (s *metricSource) text(e ast.Expr, with arguments) string {
	if v := s.info.Types[e].Value; v != nil && v.Kind() == constant.String {
		return constant.StringVal(v)
	}
	switch e := e.(type) {
	case *ast.Ident:
		if given := with[s.info.Uses[e]]; len(given) == 1 {
			return s.text(given[0], nil)
		}
	case *ast.BinaryExpr:
		if x, y := s.text(e.X, with), s.text(e.Y, with); x != "" && y != "" {
			return x + y
		}
	}
	return ""
}

func (s *metricSource) texts(e ast.Expr, with arguments) (all []string) {
	var items []ast.Expr
	switch e := e.(type) {
	case *ast.CompositeLit:
		items = e.Elts
	case *ast.Ident:
		if value, ok := s.values[s.info.Uses[e]].(*ast.CompositeLit); ok {
			items = value.Elts
		}
		items = append(items, with[s.info.Uses[e]]...)
	}
	for _, item := range items {
		all = append(all, s.text(item, with))
	}
	return all
}
