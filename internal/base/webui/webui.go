// Package webui provides the elements that all web pages share: the style sheet, the icon, the script for copy buttons,
// the security headers, and small server-rendered charts.
//
// Pages inline the style sheet and load no external resources.
package webui

import (
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"fmt"
	"html/template"
	"net/http"
	"strings"
)

//go:embed webui.css
var css string

//go:embed copy.js
var copyJS string

// CopyJS makes each button of class "copy" write its data-copy attribute to the clipboard. Pages must render these
// buttons hidden, because they do nothing without scripts.
var CopyJS = template.JS(copyJS)

const sign = "M7 1h2v1h4l2 2-2 2H9v9H7V6H2V2h5z"

// Icon is the Signpost logo as inline SVG. It is decorative, and hidden from screen readers.
const Icon template.HTML = `<svg viewBox="0 0 16 16" aria-hidden="true"><path d="` + sign + `"/></svg>`

// IconURL is the logo as a favicon. Without it, browsers would request /favicon.ico.
const IconURL template.URL = `data:image/svg+xml,%3Csvg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 16 16'%3E` +
	`%3Cpath fill='%23d90' d='` + sign + `'/%3E%3C/svg%3E`

// SetHeaders sets the response headers of a page. Its Content Security Policy allows only the shared style sheet, the
// given scripts, and requests to the page's own origin.
func SetHeaders(h http.Header, scripts ...template.JS) {
	policy := []string{
		"default-src 'none'", "style-src " + hash(css), "img-src data:",
		"form-action 'self'", "base-uri 'none'", "frame-ancestors 'none'",
	}
	if len(scripts) > 0 {
		sources := "script-src"
		for _, s := range scripts {
			sources += " " + hash(string(s))
		}
		policy = append(policy, sources, "connect-src 'self'")
	}
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Content-Security-Policy", strings.Join(policy, "; "))
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cache-Control", "no-store")
}

// hash returns the Content Security Policy source expression for text.
func hash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

// Link is an entry in the header of a page.
type Link struct{ URL, Text string }

// Frontend lists the pages of a frontend or a standalone indexer.
var Frontend = []Link{{"/", "Find content"}, {"/provider/", "For providers"}}

// Head returns the common content of a page's <head>: the title, the icon and the style sheet.
func Head(title string) template.HTML {
	return template.HTML(fmt.Sprintf(`<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>%s</title>
<link rel="icon" href="%s">
<style>%s</style>`, template.HTMLEscapeString(title), IconURL, css))
}

// Top returns the header of a page, with the product name and navigation links. currentPath is the path of the current
// page. The links are relative, because a proxy may add a path prefix.
func Top(currentPath string, links ...Link) template.HTML {
	root, nav := strings.Repeat("../", max(0, strings.Count(currentPath, "/")-1))+"./", ""
	for _, l := range links {
		current := ""
		if l.URL == currentPath {
			current = ` aria-current="page"`
		}
		nav += fmt.Sprintf(`<a href="%s"%s>%s</a>`, template.HTMLEscapeString(strings.Replace(l.URL, "/", root, 1)),
			current, template.HTMLEscapeString(l.Text))
	}
	if nav != "" {
		nav = `<nav aria-label="Pages">` + nav + `</nav>`
	}
	return `<header class="top"><div><a class="brand" href="` + template.HTML(root) + `">` + Icon +
		` Signpost</a>` + template.HTML(nav) + `</div></header>`
}

// Copy returns a button that copies a text to the clipboard. The description is for screen readers.
func Copy(description, text string) template.HTML {
	return template.HTML(fmt.Sprintf(`<button type="button" class="copy" data-copy="%s" aria-label="Copy %s" hidden>Copy</button>`,
		template.HTMLEscapeString(text), template.HTMLEscapeString(description)))
}

// These replacers insert line break opportunities.
var (
	inText    = strings.NewReplacer("://", "://", "/", "<wbr>/")
	inAddress = strings.NewReplacer("://", "://", "/", "<wbr>/", ":", ":<wbr>")
)

// Text escapes text as HTML, and allows line breaks before the slashes in paths and URLs.
func Text(text string) template.HTML {
	return template.HTML(inText.Replace(template.HTMLEscapeString(text)))
}

// Address escapes a path, URL or multiaddr as HTML, and allows line breaks at slashes and colons.
func Address(text string) template.HTML {
	return template.HTML(inAddress.Replace(template.HTMLEscapeString(text)))
}
