package userinput

import (
	"fmt"
	"strings"
	"testing"
)

func TestPasswordsAreNeverShown(t *testing.T) {
	for _, separator := range []string{"", "/", "#", "?", "@", "%", " ", `"`} {
		for _, scheme := range []string{"", "https://"} {
			text := scheme + "me:open" + separator + "sesame@index.example"
			_, err := ParseURL(text)
			got := fmt.Sprint(ShownURL(text), err)
			if strings.Contains(got, "open") || strings.Contains(got, "sesame") || !strings.Contains(got, "index.example") {
				t.Errorf("%s is shown as %s", text, got)
			}
		}
	}
	const harmless = "http://index.example:3000 is run by me@example.org"
	if got := HidePasswords(harmless); got != harmless {
		t.Errorf("HidePasswords(%q) = %q", harmless, got)
	}
}

func TestHidePasswordsKeepsEachURLOfAList(t *testing.T) {
	const list = "http://a.example:3000,https://me:sesame@b.example,https://you:sesame@c.example"
	if got, want := HidePasswords(list), strings.ReplaceAll(list, "sesame", "xxxxx"); got != want {
		t.Errorf("HidePasswords(%q) = %q, want %q", list, got, want)
	}
}
