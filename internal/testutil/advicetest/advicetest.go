// Package advicetest finds suggested commands in printed text, as an operator does who copies them.
package advicetest

import (
	"regexp"
	"strings"
	"sync"

	"github.com/signpost-index/signpost/internal/base/advice"
)

const (
	quoted = `(?:'[^'\n]*'|\\')+`
	// plain matches a word without quotes. A final period or colon belongs to the sentence.
	plain = `[\w./:=@%+-]*[\w/=@%+-]`
	// argument matches a word that is not an English one, unless it is quoted.
	argument = `(?:` + quoted + `|[a-z]*[A-Z0-9_/=@%+](?:` + plain + `)?|[a-z]*[.:]` + plain + `)`
	access   = `(?: --(?:admin|data|admin-token-file|tls-ca|tls-cert|tls-key) (?:` + quoted + `|` + plain + `))*`
)

var command = sync.OnceValue(func() *regexp.Regexp {
	var alternatives []string
	for _, c := range advice.Catalog() {
		words := strings.Fields(c.With().String())
		for i, word := range words {
			switch {
			case word == "REQUEST": // its ID may have only letters
				words[i] = plain
			case strings.Contains(word, "="): // a field of a pool line, such as token-file=FILE
				words[i] = word[:strings.Index(word, "=")+1] + argument
			case word != strings.ToLower(word):
				words[i] = argument
			}
		}
		alternatives = append(alternatives, strings.Join(words, " "))
	}
	pattern := regexp.MustCompile(`(?:` + strings.Join(alternatives, "|") + `)` + access)
	pattern.Longest()
	return pattern
})

// CommandsIn returns the commands of the catalog that appear in a text, with their flags.
func CommandsIn(printed string) []string { return command().FindAllString(printed, -1) }
