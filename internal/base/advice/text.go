package advice

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Text is a message that may suggest commands. The zero value is the empty message.
type Text struct {
	words    string
	commands Commands
}

// Plain returns a message without commands.
func Plain(words string) Text { return Text{words: words} }

// Textf formats a message as [fmt.Sprintf] does. The result suggests the commands of each argument that is a Text or an error.
func Textf(format string, args ...any) Text {
	return Text{fmt.Sprintf(format, args...), commandsIn(args)}
}

func commandsIn(args []any) (all Commands) {
	for _, arg := range args {
		switch arg := arg.(type) {
		case Text:
			all = all.And(arg.commands)
		case error:
			all = all.And(CommandsOf(arg))
		}
	}
	return all
}

// Concat joins messages with a separator. It omits empty ones.
func Concat(separator string, texts ...Text) (all Text) {
	for _, t := range texts {
		if all.words != "" && t.words != "" {
			all.words += separator
		}
		all = Text{all.words + t.words, all.commands.And(t.commands)}
	}
	return all
}

// String returns the words of the message, including its commands.
func (t Text) String() string { return t.words }

// Unpack returns the two values in which a message is sent. [Commands.In] combines them again.
func (t Text) Unpack() (string, Commands) { return t.words, t.commands }

// Part is a piece of a message: either one command with its flags, or the prose between commands.
type Part struct {
	Text      string
	IsCommand bool
}

// Parts divides the message into prose and its commands. The texts of the parts add up to the message. Code that wraps or abbreviates
// a message uses it to keep the commands intact.
func (t Text) Parts() (parts []Part) {
	var lines []string
	for _, c := range t.commands.decode() {
		lines = append(lines, regexp.QuoteMeta(c.String()))
	}
	var found [][]int
	if pattern, err := regexp.Compile(strings.Join(lines, "|")); err == nil && len(lines) > 0 {
		pattern.Longest() // one command may start with another
		found = pattern.FindAllStringIndex(t.words, -1)
	}
	from := 0
	for _, at := range found {
		parts = append(parts, Part{Text: t.words[from:at[0]]}, Part{Text: t.words[at[0]:at[1]], IsCommand: true})
		from = at[1]
	}
	parts = append(parts, Part{Text: t.words[from:]})
	return slices.DeleteFunc(parts, func(p Part) bool { return p.Text == "" })
}

// mapCommands returns the message with a change applied to each of its commands.
func (t Text) mapCommands(change func(*call)) (changed Text) {
	lines := make(map[string]string)
	for _, c := range t.commands.decode() {
		before := c.String()
		change(&c)
		lines[before] = c.String()
		changed.commands = changed.commands.And(encode(c))
	}
	for _, part := range t.Parts() {
		if part.IsCommand {
			part.Text = lines[part.Text]
		}
		changed.words += part.Text
	}
	return changed
}
