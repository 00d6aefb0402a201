package node

import (
	"os"
	"regexp"
	"slices"
	"testing"
)

func TestManualListsThePoolsSettings(t *testing.T) {
	page, err := os.ReadFile("../../../doc/manual/install.md")
	if err != nil {
		t.Fatal(err)
	}
	sentence := regexp.MustCompile(`Some flags apply to the whole pool[^.]*`).Find(page)
	var listed []string
	for _, flag := range regexp.MustCompile("`--(.*?)`").FindAllSubmatch(sentence, -1) {
		listed = append(listed, string(flag[1]))
	}
	if want := SettingFlags(); !slices.Equal(listed, want) {
		t.Errorf("install.md lists %q, want %q", listed, want)
	}
}
