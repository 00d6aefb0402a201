package advice

import (
	"net/url"
	"slices"
	"strings"

	"github.com/signpost-index/signpost/internal/base/text"
)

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

// call is a command of the catalog with its arguments.
type call struct {
	command Command
	args    []string          // the values of its first parameters
	access  map[string]string // the values of accessFlags
}

// String returns the command line, quoted for a shell.
func (c call) String() string {
	words, args := strings.Fields(c.command.syntax), c.args
	for i, word := range words {
		if isParameter(word) && len(args) > 0 {
			words[i], args = text.Shell(args[0]), args[1:]
		}
	}
	for _, flag := range accessFlags {
		if value := c.access[flag]; value != "" {
			words = append(words, flag, text.Shell(value))
		}
	}
	return prefix + strings.Join(words, " ")
}

// Commands lists the commands of a message. The list is encoded as a string, so that it is comparable and fits into an HTTP header: each
// command is a URL query, and spaces separate them.
type Commands string

// Header is the HTTP header that has the Commands of an error response.
const Header = "X-Signpost-Commands"

// maxCommands limits the number of commands that are read from a list. Any further ones are left as they are.
const maxCommands = 64

// The keys of an encoded command, besides accessFlags.
const (
	keySyntax = "command"
	keyArg    = "arg"
)

func encode(c call) Commands {
	values := url.Values{keySyntax: {c.command.syntax}, keyArg: c.args}
	for flag, value := range c.access {
		if value != "" {
			values.Set(flag, value)
		}
	}
	return Commands(values.Encode())
}

// decode returns the listed commands that are in the catalog.
func (list Commands) decode() (calls []call) {
	for encoded := range strings.FieldsSeq(string(list)) {
		values, err := url.ParseQuery(encoded)
		i := slices.IndexFunc(catalog, func(c Command) bool { return c.syntax == values.Get(keySyntax) })
		if err != nil || i < 0 {
			continue
		}
		c := call{command: catalog[i], args: values[keyArg], access: make(map[string]string)}
		for _, flag := range accessFlags {
			c.access[flag] = values.Get(flag)
		}
		calls = append(calls, c)
		if len(calls) == maxCommands {
			break
		}
	}
	return calls
}

// And returns a list with the commands of both lists.
func (list Commands) And(other Commands) Commands {
	all := strings.Fields(string(list))
	for encoded := range strings.FieldsSeq(string(other)) {
		if len(all) < maxCommands && !slices.Contains(all, encoded) {
			all = append(all, encoded)
		}
	}
	return Commands(strings.Join(all, " "))
}

// In returns the message that has the given words, and suggests these commands.
func (list Commands) In(words string) Text { return Text{words, list} }
