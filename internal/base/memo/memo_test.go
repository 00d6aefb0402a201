package memo

import (
	"slices"
	"testing"
)

func TestMemoKeepsRecentlyUsedValues(t *testing.T) {
	created := 0
	m := New(2, func(key string) *string { created++; return &key })
	a := m.Of("a")
	m.Of("b")
	if m.Of("a") != a || created != 2 {
		t.Errorf("%d values were created for two keys", created)
	}
	m.Of("c")
	if _, ok := m.Get("b"); ok || !slices.Equal(m.Keys(), []string{"a", "c"}) {
		t.Errorf("%v are remembered, want those used last", m.Keys())
	}
	m.Remove("a")
	if m.Of("a") == a {
		t.Error("what was removed is remembered")
	}
}
