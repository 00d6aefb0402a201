package openapi_test

import (
	"bytes"
	"encoding/json"
	"os"
	"path"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/features/adstatus"
	"github.com/signpost-index/signpost/internal/features/statelist"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// typed lists the Go types that the APIs encode with encoding/json. Their schemas, and those of the types that they contain, are
// named package.Type.
var typed = []any{
	admin.Status{}, admin.Assignment{}, admin.Handoff{}, admin.NodeStatus{}, admin.StoreStatus{}, admin.Reindexed{}, admin.Policy{},
	admin.Publisher{}, admin.Polling{}, admin.Progress{}, admin.Checkpoint{}, admin.Roles{},
	admin.Outcome{}, admin.PoolMap{}, admin.Coverage{}, admin.Telemetry{},
	poolstate.Copy{}, poolstate.Update{}, statelist.Entry{}, judge.Admission{},
	assigner.PoolPage{}, assigner.Placement{}, assigner.Done{}, assigner.PlanPage{}, assigner.Explanation{}, assigner.IntentsPage{}, assigner.EventPage{}, assigner.PoolCoverage{}, assigner.TasksPage{}, assigner.Advice{},
	adstatus.Ad{}, adstatus.Probed{}, find.Stats{}, health.Report{}, ingest.SyncStatus{}, ipnihttp.Verdict{},
}

// publishedPrefixes lists the packages whose schemas are published under another prefix. Generated clients depend on these names.
var publishedPrefixes = map[string]string{"ipnihttp": "ipnisync", "discovery": "assigners", "checkin": "frontends", "statelist": "states"}

// schemas collects the schemas of types by name.
type schemas map[string]any

// of returns the schema of t, or a reference to it.
func (s schemas) of(t reflect.Type) map[string]any {
	switch t {
	case reflect.TypeFor[peer.ID](), reflect.TypeFor[admin.Duration]():
		return map[string]any{"type": "string"}
	case reflect.TypeFor[segment.ID](), reflect.TypeFor[segment.Holdings]():
		return map[string]any{"type": "string"}
	case reflect.TypeFor[time.Time]():
		return map[string]any{"type": "string", "format": "date-time"}
	case reflect.TypeFor[json.RawMessage]():
		return map[string]any{}
	case reflect.TypeFor[[]byte]():
		return map[string]any{"type": []any{"string", "null"}, "contentEncoding": "base64"}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return s.of(t.Elem())
	case reflect.String:
		return map[string]any{"type": "string"}
	case reflect.Bool:
		return map[string]any{"type": "boolean"}
	case reflect.Float64:
		return map[string]any{"type": "number"}
	case reflect.Slice:
		return map[string]any{"type": []any{"array", "null"}, "items": s.of(t.Elem())}
	case reflect.Map:
		return map[string]any{"type": []any{"object", "null"}, "additionalProperties": s.of(t.Elem())}
	case reflect.Struct:
		pkg := path.Base(t.PkgPath())
		switch {
		case strings.Contains(t.PkgPath(), "/assigner/internal/"):
			pkg = "assigner" // the public package that has an alias for the type
		case publishedPrefixes[pkg] != "":
			pkg = publishedPrefixes[pkg]
		}
		name := pkg + "." + t.Name()
		if _, known := s[name]; !known {
			object := map[string]any{"type": "object"}
			s[name] = object
			s.fields(t, object)
		}
		return map[string]any{"$ref": "#/components/schemas/" + name}
	}
	return map[string]any{"type": "integer"}
}

// fields adds the fields of t to object, and flattens embedded structs.
func (s schemas) fields(t reflect.Type, object map[string]any) {
	for i := range t.NumField() {
		f := t.Field(i)
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous && name == "" && f.Type.Kind() == reflect.Pointer:
			s.fields(f.Type.Elem(), object)
			continue
		case f.Anonymous && name == "":
			s.fields(f.Type, object)
			continue
		case !f.IsExported() || name == "-":
			continue
		case name == "":
			name = f.Name
		}
		properties, _ := object["properties"].(map[string]any)
		if properties == nil {
			properties = make(map[string]any)
			object["properties"] = properties
		}
		properties[name] = s.of(f.Type)
		// The fields of StoreJob are not marked as required, because its MarshalJSON omits the end time of a running job.
		if !strings.Contains(options, "omit") && t != reflect.TypeFor[admin.StoreJob]() {
			required, _ := object["required"].([]any)
			object["required"] = append(required, name)
		}
	}
}

// TestSchemasAreTheGoTypes checks that the schemas in the document match the Go types.
func TestSchemasAreTheGoTypes(t *testing.T) {
	want := make(schemas)
	for _, v := range typed {
		want.of(reflect.TypeOf(v))
	}
	var doc map[string]any
	if err := json.Unmarshal(document, &doc); err != nil {
		t.Fatal(err)
	}
	all := doc["components"].(map[string]any)["schemas"].(map[string]any)
	got := make(map[string]any)
	for name, schema := range all {
		if strings.Contains(name, ".") {
			got[name] = schema
			delete(all, name)
		}
	}
	if os.Getenv("SIGNPOST_GOLDEN") != "write" {
		if diff := cmp.Diff(map[string]any(want), got); diff != "" {
			t.Errorf("SIGNPOST_GOLDEN=write writes them anew:\n%s", diff)
		}
		return
	}
	for name, schema := range want {
		all[name] = schema
	}
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", " ")
	if err := enc.Encode(doc); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile("../../api/openapi/openapi.json", b.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
}
