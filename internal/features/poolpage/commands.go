package poolpage

import (
	"html/template"
	"strings"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/advice"
)

// maxAdvice replaces maxText for a remedy, because a truncated command does not work.
const maxAdvice = 1500

// Remedy renders a remedy as a sentence. It completes the listed commands for the reader, and marks them up so that they can be copied.
// It omits the full stop after a command, where it would look like part of a path.
func (s *pageData) Remedy(words string, commands advice.Commands) template.HTML {
	var b strings.Builder
	end := ""
	for _, part := range s.reader.Complete(commands.In(api.PlainText(words, maxAdvice))).Parts() {
		if part.IsCommand {
			b.WriteString("<code>" + template.HTMLEscapeString(part.Text) + "</code>")
			end = ""
		} else {
			b.WriteString(template.HTMLEscapeString(part.Text))
			end = "."
		}
	}
	return template.HTML(b.String() + end)
}
