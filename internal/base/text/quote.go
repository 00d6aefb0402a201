package text

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Name returns a path or name for use in a sentence. A name that could be misread, because it is empty, has spaces at either end, or
// contains quotes, line breaks or other unprintable characters, is quoted and escaped as in Go.
func Name(name string) string {
	if name == "" || name != strings.TrimSpace(name) || strings.Contains(name, `"`) || !isPrintable(name) {
		return strconv.Quote(name)
	}
	return name
}

// Shell returns a word that a POSIX shell reads as the given value. The word is printable and has no line breaks.
func Shell(value string) string {
	// A reader would take a final period or colon for the punctuation of the surrounding sentence.
	if value != "" && strings.TrimLeftFunc(value, isPlain) == "" && strings.TrimRight(value, ".:") == value {
		return value
	}
	if isPrintable(value) {
		return "'" + strings.ReplaceAll(value, "'", `'\''`) + "'"
	}
	var word strings.Builder
	for _, b := range []byte(value) {
		if b < ' ' || b > '~' || b == '\'' || b == '\\' {
			fmt.Fprintf(&word, `\%03o`, b)
		} else {
			word.WriteByte(b)
		}
	}
	return "$'" + word.String() + "'"
}

// ShellPath is like [Shell], but also prevents a command from reading the path as a flag.
func ShellPath(path string) string {
	if strings.HasPrefix(path, "-") {
		path = "./" + path
	}
	return Shell(path)
}

// isPlain reports whether a character needs no quotes in a shell.
func isPlain(r rune) bool {
	return 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("-_./:=@%+", r)
}

func isPrintable(s string) bool {
	return utf8.ValidString(s) && strings.TrimLeftFunc(s, strconv.IsPrint) == ""
}
