package surface

import (
	"cmp"
	"go/ast"
	"go/constant"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/go/types/typeutil"

	"github.com/signpost-index/signpost/internal/testutil/surfacetest"
)

// TestHTTPStays checks the HTTP API against doc/surface/http.txt. It reads the OpenAPI document, which the tests in e2e/openapi
// check against the handlers. It also reads the patterns of all handlers, because the document omits the routes of publishers.
func TestHTTPStays(t *testing.T) {
	raw, err := os.ReadFile("../../api/openapi/openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	doc, err := openapi3.NewLoader().LoadFromData(raw)
	if err != nil {
		t.Fatal(err)
	}
	var s httpSurface
	for path, item := range doc.Paths.Map() {
		for method, op := range item.Operations() {
			s.operation(method+" "+path, path, op)
		}
	}
	for pattern := range patterns(loadGo(t).pkgs) {
		s.add("pattern "+pattern, pattern, false, "")
	}
	surfacetest.Check(t, "http.txt", s.now)
}

// patterns returns the constant patterns that the code registers with any http.ServeMux.
func patterns(pkgs []*packages.Package) map[string]bool {
	found := make(map[string]bool)
	for _, p := range pkgs {
		for _, file := range p.Syntax {
			ast.Inspect(file, func(n ast.Node) bool {
				call, ok := n.(*ast.CallExpr)
				if !ok {
					return true
				}
				f := typeutil.StaticCallee(p.TypesInfo, call)
				if f == nil || f.FullName() != "(*net/http.ServeMux).Handle" && f.FullName() != "(*net/http.ServeMux).HandleFunc" {
					return true
				}
				if v := p.TypesInfo.Types[call.Args[0]].Value; v != nil {
					found[constant.StringVal(v)] = true
				}
				return true
			})
		}
	}
	return found
}

type httpSurface struct{ now []surfacetest.Promise }

func (s *httpSurface) add(line, name string, deprecated bool, text string) {
	s.now = append(s.now, surfacetest.Promise{Line: line, Name: name, Deprecated: deprecated, Text: text})
}

// operation lists an operation's listeners, authentication, parameters and responses. All required inputs share one line, so that
// adding a requirement changes the line.
func (s *httpSurface) operation(route, path string, op *openapi3.Operation) {
	add := func(line string) { s.add(route+line, path, op.Deprecated, op.Description) }
	for _, tag := range op.Tags {
		add(" served by " + tag)
	}
	if op.Security == nil {
		add(" open to anybody")
	} else {
		for _, way := range *op.Security {
			add(" open to " + cmp.Or(strings.Join(slices.Sorted(maps.Keys(way)), " and "), "anybody"))
		}
	}
	var required []string
	for _, ref := range op.Parameters {
		p := ref.Value
		if p.Required && p.In != openapi3.ParameterInPath {
			required = append(required, p.In+" "+p.Name)
		}
		s.add(strings.Join([]string{route, p.In, p.Name, kindOf(p.Schema.Value)}, " "), "", p.Deprecated, p.Description)
	}
	if op.RequestBody != nil {
		for kind, media := range op.RequestBody.Value.Content {
			body := fields{s: s, prefix: route + " body " + kind, request: true}
			body.walk("", media.Schema, false)
			add(" body " + kind + " requires " + cmp.Or(strings.Join(slices.Sorted(slices.Values(body.required)), " "), "nothing"))
		}
		if op.RequestBody.Value.Required {
			required = append(required, "body")
		}
	}
	slices.Sort(required)
	add(" requires " + cmp.Or(strings.Join(required, ", "), "nothing"))
	for status, ref := range op.Responses.Map() {
		add(" " + status)
		for name := range ref.Value.Headers {
			add(" " + status + " header " + name)
		}
		for kind, media := range ref.Value.Content {
			answer := fields{s: s, prefix: route + " " + status + " " + kind}
			answer.walk("", media.Schema, false)
		}
	}
}

// fields lists the fields of a body by path, such as Results[].Provider.ID.
type fields struct {
	s        *httpSurface
	prefix   string
	request  bool
	required []string           // the required fields of a request
	within   []*openapi3.Schema // the schemas being walked, to stop at recursive ones
}

func (f *fields) walk(path string, ref *openapi3.SchemaRef, optional bool) {
	line := f.prefix
	if ref == nil {
		f.s.add(line, "", false, "")
		return
	}
	schema := ref.Value
	if path != "" {
		line += " " + path
	}
	line += " " + kindOf(schema)
	if optional && !f.request {
		line += surfacetest.OptionalMark
	}
	f.s.add(line, "", schema.Deprecated, schema.Description)
	if slices.Contains(f.within, schema) {
		return
	}
	f.within = append(f.within, schema)
	defer func() { f.within = f.within[:len(f.within)-1] }()
	for name, property := range schema.Properties {
		below := strings.TrimPrefix(path+"."+name, ".")
		must := slices.Contains(schema.Required, name)
		if must && f.request {
			f.required = append(f.required, below)
		}
		f.walk(below, property, !must)
	}
	if schema.Items != nil {
		f.walk(path+"[]", schema.Items, false)
	}
	if schema.AdditionalProperties.Schema != nil {
		f.walk(path+"{}", schema.AdditionalProperties.Schema, false)
	}
	for _, one := range slices.Concat(schema.AnyOf, schema.OneOf, schema.AllOf) {
		f.walk(path, one, false)
	}
}

// kindOf returns the JSON type of a value, or its possible types joined by "|".
func kindOf(s *openapi3.Schema) string {
	return cmp.Or(strings.Join(s.Type.Slice(), "|"), "any")
}
