package monitor

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/internal/features/poolpage"
)

// fill sets every field of v to a non-zero value, and gives each slice and map one element.
func fill(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[time.Time]() {
			v.Set(reflect.ValueOf(time.Unix(1, 0)))
			return
		}
		for i := range v.NumField() {
			fill(v.Field(i))
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fill(key)
		fill(value)
		v.SetMapIndex(key, value)
	case reflect.String:
		v.SetString("x")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Float64:
		v.SetFloat(1)
	case reflect.Uint64:
		v.SetUint(1)
	default:
		v.SetInt(1)
	}
}

// missing returns the paths of the zero-valued fields of v, including nested ones.
func missing(v reflect.Value, name string) (names []string) {
	switch {
	case v.IsZero():
		return []string{name}
	case v.Kind() == reflect.Pointer:
		return missing(v.Elem(), name)
	case v.Kind() == reflect.Slice:
		return missing(v.Index(0), name)
	case v.Kind() == reflect.Struct && v.Type() != reflect.TypeFor[time.Time]():
		for i := range v.NumField() {
			names = append(names, missing(v.Field(i), name+"."+v.Type().Field(i).Name)...)
		}
	}
	return names
}

func hidden[T any](t *testing.T) []string {
	t.Helper()
	var all T
	fill(reflect.ValueOf(&all).Elem())
	if lacks := missing(reflect.ValueOf(all), ""); len(lacks) > 0 {
		t.Fatalf("no value for %v", lacks)
	}
	names := missing(reflect.ValueOf(publicCopy(all)), "")
	slices.Sort(names)
	return names
}

// TestPublicViewHasOnlyListedFields checks that a new field of the page is visible only to operators by default. To make a
// field public, list it in public.go and remove it from this test.
func TestPublicViewHasOnlyListedFields(t *testing.T) {
	for got, want := range map[string]string{
		strings.Join(hidden[poolpage.Pool](t), " "): ".Actions.Commands " +
			".Assigners.Cause .Assigners.FailedShare .Assigners.LookupSeconds .Assigners.Lookups .Assigners.PartialShare " +
			".Called .Following .Frontends .Leaving.Why .MoreNext .Next .Nodes.Actions.Commands .Nodes.Measured " +
			".Planned .Problems.Commands .Problems.Places.Actions.Commands .Proposals .Spare " +
			".Tasks.Actions.Commands .Tasks.Text .Tasks.Why .Vitals.Asked .Vitals.AskedSeconds " +
			".Vitals.AskedSlowest .Vitals.AskedSlowestSeconds .Vitals.FailedShare .Vitals.FailureCause .Vitals.FallbackHits " +
			".Vitals.LocalHits .Vitals.PartialShare",
		strings.Join(hidden[poolpage.Detail](t), " "): ".Actions .Bound .Explained .Next .Refused .Underway .Whole .Wished",
		strings.Join(hidden[poolpage.Turn](t), " "):   ".By .Reason",
		strings.Join(hidden[poolpage.Chart](t), " "):  "",
	} {
		if got != want {
			t.Errorf("strangers do not see %s, want %s", got, want)
		}
	}
}
