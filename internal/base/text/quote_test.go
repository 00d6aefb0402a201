package text

import (
	"os/exec"
	"testing"
)

func TestShellWordIsReadAsItsValue(t *testing.T) {
	bash, err := exec.LookPath("bash")
	if err != nil {
		t.Skip("bash is not installed")
	}
	values := []string{"", "/srv/index", "/srv/my data", "it's", "$(echo cars)", "*.car", "~", "a\nb", "\x1b[2J'\\7", "café\t1", "\xff", "v1."}
	for _, value := range values {
		word := Shell(value)
		if !isPrintable(word) {
			t.Errorf("Shell(%q) = %q, want one printable line", value, word)
		}
		got, err := exec.Command(bash, "-c", "printf '[%s]' "+word).Output()
		if want := "[" + value + "]"; err != nil || string(got) != want {
			t.Errorf("the shell reads %s as %q (%v), want %q", word, got, err, want)
		}
	}
}

func TestNameIsQuotedOnlyIfItCouldBeMisread(t *testing.T) {
	for name, want := range map[string]string{
		"/srv/my data": "/srv/my data",
		"café":         "café",
		"":             `""`,
		"report ":      `"report "`,
		"a\nb":         `"a\nb"`,
		"\x1b[2J":      `"\x1b[2J"`,
		`"a"`:          `"\"a\""`,
	} {
		if got := Name(name); got != want {
			t.Errorf("Name(%q) = %s, want %s", name, got, want)
		}
	}
}
