package monitor

import (
	"net"
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/internal/features/poolpage"
)

// checkHidden checks that neither of the public pages would show any part of value.
func checkHidden[T any](t *testing.T, value T) {
	t.Helper()
	copies := map[string]T{"read-only": publicCopy(value), "anonymous": anonymousCopy(newAnonymousView(new(poolpage.Pool)), value)}
	for name, got := range copies {
		if !reflect.ValueOf(&got).Elem().IsZero() {
			t.Errorf("the %s page shows %#v, want the zero value", name, got)
		}
	}
}

func TestUnlistedTypesAreHidden(t *testing.T) {
	type local struct{ Secret string }
	type token string
	foreign := url.URL{Host: "secret"}

	checkHidden(t, foreign)
	checkHidden(t, &foreign)
	checkHidden(t, []url.URL{foreign})
	checkHidden(t, [1]url.URL{foreign})
	checkHidden(t, map[string]url.URL{"key": foreign})
	checkHidden(t, map[url.URL]int{foreign: 1})
	checkHidden[any](t, foreign)
	checkHidden(t, net.IPv4(192, 0, 2, 1))
	checkHidden(t, http.Header{"Authorization": {"secret"}})
	checkHidden(t, local{"secret"})
	checkHidden(t, token("secret"))
	checkHidden(t, struct{ Secret string }{"secret"})
}

// TestNewFieldIsHidden checks that a field is hidden wherever its struct occurs, unless both the field and its type are listed.
func TestNewFieldIsHidden(t *testing.T) {
	type node struct {
		Listed, Added string
		Foreign       url.URL
	}
	type tree struct {
		Value   node
		Pointer *node
		Slice   []node
		Map     map[string]node
	}
	treeOf := func(n node) tree { return tree{n, &n, []node{n}, map[string]node{"key": n}} }
	allowed := newAllowlist(map[reflect.Type]string{
		reflect.TypeFor[tree](): "Value Pointer Slice Map",
		reflect.TypeFor[node](): "Listed Foreign",
	})
	full := treeOf(node{Listed: "Public", Added: "secret", Foreign: url.URL{Host: "secret"}})
	for listed, r := range map[string]redactor{
		"Public": {allowed: allowed},
		"public": {allowed: allowed, rewrite: func(s string, _ bool) string { return strings.ToLower(s) }},
	} {
		if got, want := redact(r, full), treeOf(node{Listed: listed}); !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

// TestPublicFieldsHavePublicTypes detects a listed field that would be hidden because of its type.
func TestPublicFieldsHavePublicTypes(t *testing.T) {
	for parent, fields := range public {
		for _, field := range fields {
			if !public.allows(field.Type) {
				t.Errorf("%v.%s is listed as public, but its type %v is not", parent, field.Name, field.Type)
			}
		}
	}
}
