package page

import (
	"html/template"
	"strings"
	"unicode/utf8"

	"github.com/signpost-index/signpost/internal/base/advice"
)

// maxAdvice replaces maxText for a text that suggests commands, because a truncated command does not work.
const maxAdvice = 1500

// limitFor returns the number of characters shown of an external string.
func limitFor(s string) int {
	for _, part := range advice.Split(s[:min(len(s), utf8.UTFMax*maxText)]) {
		if part.IsCommand {
			return maxAdvice
		}
	}
	return maxText
}

// withCommands renders an external string. It marks up the commands so that they can be copied, and passes the rest to renderProse.
func withCommands(s string, renderProse func(string) string) template.HTML {
	var b strings.Builder
	for _, part := range advice.Split(cut(s)) {
		if part.IsCommand {
			b.WriteString("<code>" + template.HTMLEscapeString(part.Text) + "</code>")
		} else {
			b.WriteString(renderProse(part.Text))
		}
	}
	return template.HTML(b.String())
}

// remedy renders a remedy as a sentence. It omits the full stop after a command, where it would look like part of a path.
func remedy(s string) template.HTML {
	rendered := withCommands(s, template.HTMLEscapeString)
	if strings.HasSuffix(string(rendered), "</code>") {
		return rendered
	}
	return rendered + "."
}
