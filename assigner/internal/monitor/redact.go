package monitor

import (
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// An allowlist maps each public struct type to its public fields.
type allowlist map[reflect.Type][]reflect.StructField

// newAllowlist takes the names of each type's public fields, separated by spaces. It panics if a field does not exist.
func newAllowlist(names map[reflect.Type]string) allowlist {
	list := make(allowlist, len(names))
	for t, fields := range names {
		for name := range strings.FieldsSeq(fields) {
			field, ok := t.FieldByName(name)
			if !ok {
				panic("monitor: " + t.String() + " has no field " + name)
			}
			list[t] = append(list[t], field)
		}
	}
	return list
}

// publicScalars lists the types whose values are published as a whole, if they are in a public field.
var publicScalars = []reflect.Type{
	reflect.TypeFor[string](),
	reflect.TypeFor[bool](),
	reflect.TypeFor[int](),
	reflect.TypeFor[int64](),
	reflect.TypeFor[uint64](),
	reflect.TypeFor[float64](),
	reflect.TypeFor[time.Time](),
	reflect.TypeFor[time.Duration](),
	reflect.TypeFor[peer.ID](),
	reflect.TypeFor[judge.State](),
}

// allows reports whether t is a listed struct, a public scalar, or an unnamed pointer, slice or map type that consists of those.
func (list allowlist) allows(t reflect.Type) bool {
	switch {
	case slices.Contains(publicScalars, t), list[t] != nil:
		return true
	case t.Name() != "":
		return false
	case t.Kind() == reflect.Pointer, t.Kind() == reflect.Slice:
		return list.allows(t.Elem())
	case t.Kind() == reflect.Map:
		return list.allows(t.Key()) && list.allows(t.Elem())
	}
	return false
}

// A redactor copies the public part of a value. It fails closed: a field or a type that is not listed is zero in the copy.
type redactor struct {
	allowed allowlist
	// rewrite is applied to every string, unless it is nil. ofPublisher is true within the publisherFields.
	rewrite func(s string, ofPublisher bool) string
}

// publisherFields lists the fields whose texts describe a publisher's server. Their addresses are the publisher's own.
var publisherFields = []string{"LastError", "Standing"}

// redact returns a deep copy of the public part of value.
func redact[T any](r redactor, value T) T {
	var redacted T
	r.copy(reflect.ValueOf(&redacted).Elem(), reflect.ValueOf(&value).Elem(), false)
	return redacted
}

// copy stores the public part of from in to, which must be zero.
func (r redactor) copy(to, from reflect.Value, ofPublisher bool) {
	t := from.Type()
	if from.IsZero() || !r.allowed.allows(t) {
		return
	}
	switch {
	case t == reflect.TypeFor[string]() && r.rewrite != nil:
		to.SetString(r.rewrite(from.String(), ofPublisher))
	case slices.Contains(publicScalars, t):
		to.Set(from)
	case t.Kind() == reflect.Struct:
		for _, field := range r.allowed[t] {
			describesPublisher := ofPublisher || slices.Contains(publisherFields, field.Name)
			r.copy(to.FieldByIndex(field.Index), from.FieldByIndex(field.Index), describesPublisher)
		}
	case t.Kind() == reflect.Pointer:
		to.Set(reflect.New(t.Elem()))
		r.copy(to.Elem(), from.Elem(), ofPublisher)
	case t.Kind() == reflect.Slice:
		to.Set(reflect.MakeSlice(t, from.Len(), from.Len()))
		for n := range from.Len() {
			r.copy(to.Index(n), from.Index(n), ofPublisher)
		}
	case t.Kind() == reflect.Map:
		to.Set(reflect.MakeMapWithSize(t, from.Len()))
		for key, value := range from.Seq2() {
			redactedKey, redactedValue := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem()
			r.copy(redactedKey, key, ofPublisher)
			r.copy(redactedValue, value, ofPublisher)
			to.SetMapIndex(redactedKey, redactedValue)
		}
	}
}
