package advice

import (
	"slices"
	"strings"
)

// Part is a piece of a message: either one command with its flags, or the prose between commands.
type Part struct {
	Text      string
	IsCommand bool
}

// Split divides a message into prose and commands of the catalog. The texts of the parts add up to the message. Code that wraps or
// abbreviates a message uses it to keep the commands intact.
func Split(message string) (parts []Part) {
	for from := 0; ; {
		offset := strings.Index(message[from:], prefix)
		if offset < 0 {
			break
		}
		start := from + offset
		_, length := parse(message[start:])
		if length == 0 || start > 0 && isPlain(rune(message[start-1])) { // the latter is the end of a path
			from = start + len(prefix)
			continue
		}
		if start > 0 {
			parts = append(parts, Part{Text: message[:start]})
		}
		parts = append(parts, Part{Text: message[start : start+length], IsCommand: true})
		message, from = message[start+length:], 0
	}
	if message != "" {
		parts = append(parts, Part{Text: message})
	}
	return parts
}

// MapProse applies a function to the parts of a message that are not commands.
func MapProse(message string, change func(string) string) string {
	var b strings.Builder
	for _, part := range Split(message) {
		if !part.IsCommand {
			part.Text = change(part.Text)
		}
		b.WriteString(part.Text)
	}
	return b.String()
}

// mapCommands applies a function to the commands in a message.
func mapCommands(message string, change func(*invocation)) string {
	if !strings.Contains(message, prefix) {
		return message
	}
	var b strings.Builder
	for _, part := range Split(message) {
		if part.IsCommand {
			call, _ := parse(part.Text)
			change(&call)
			part.Text = call.String()
		}
		b.WriteString(part.Text)
	}
	return b.String()
}

// The flags that tell a command how to reach a daemon.
const (
	flagAdmin     = "--admin"
	flagData      = "--data"
	flagTokenFile = "--admin-token-file"
	flagTLSRoots  = "--tls-ca"
	flagTLSCert   = "--tls-cert"
	flagTLSKey    = "--tls-key"
)

// accessFlags lists those flags in the order in which they are printed.
var accessFlags = []string{flagAdmin, flagData, flagTokenFile, flagTLSRoots, flagTLSCert, flagTLSKey}

// invocation is a command as it appears in a message.
type invocation struct {
	command Command
	text    string            // with the arguments, but without accessFlags
	access  map[string]string // the unquoted values of accessFlags
}

func (call invocation) String() string {
	line := call.text
	for _, flag := range accessFlags {
		if value := call.access[flag]; value != "" {
			line += " " + flag + " " + quote(value)
		}
	}
	return line
}

// parse returns the longest command at the start of s, which begins with the prefix, and its length. That is 0 if there is none.
func parse(s string) (call invocation, length int) {
	for _, c := range catalog {
		if n := c.match(s); n > length {
			call.command, length = c, n
		}
	}
	if length == 0 || strings.HasPrefix(s[length:], " --help") || strings.HasPrefix(s[length:], " takes ") { // as in usage errors
		return call, 0
	}
	call.text, call.access = s[:length], make(map[string]string)
	for {
		flag, rest := nextWord(s[length:])
		value, rest := nextWord(rest)
		if !slices.Contains(accessFlags, flag) || value == "" {
			return call, length
		}
		call.access[flag] = unquote(value)
		length = len(s) - len(rest)
	}
}

// match returns the length of the command c at the start of s, or 0.
func (c Command) match(s string) int {
	rest := s[len(prefix)-1:]
	for want := range strings.FieldsSeq(c.syntax) {
		var word string
		word, rest = nextWord(rest)
		if word != want && (!isParameter(want) || !accepts(want, word)) {
			return 0
		}
	}
	return len(s) - len(rest)
}

// punctuation belongs to the sentence if it ends a word.
const punctuation = ".:"

// escapedQuote stands for a single quote within single quotes.
const escapedQuote = `'\''`

// nextWord reads a space and then a word in the form that quote produces. The word is empty if s does not start like that.
func nextWord(s string) (word, rest string) {
	s, ok := strings.CutPrefix(s, " ")
	if !ok {
		return "", s
	}
	if !strings.HasPrefix(s, "'") {
		end := len(s) - len(strings.TrimLeftFunc(s, isPlain))
		word = strings.TrimRight(s[:end], punctuation)
		return word, s[len(word):]
	}
	for i := 1; i < len(s) && s[i] != '\n'; i++ {
		if strings.HasPrefix(s[i:], escapedQuote) {
			i += len(escapedQuote) - 1
		} else if s[i] == '\'' {
			return s[:i+1], s[i+1:]
		}
	}
	return "", s
}

// isPlain reports whether a character needs no quotes in a shell.
func isPlain(r rune) bool {
	return 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("-_./:=@%+", r)
}

// quote returns a word that a shell reads as the given value.
func quote(value string) string {
	if value != "" && strings.TrimLeftFunc(value, isPlain) == "" && strings.TrimRight(value, punctuation) == value {
		return value
	}
	return "'" + strings.ReplaceAll(value, "'", escapedQuote) + "'"
}

func unquote(word string) string {
	if word[0] != '\'' {
		return word
	}
	return strings.ReplaceAll(word[1:len(word)-1], escapedQuote, "'")
}
