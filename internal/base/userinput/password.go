package userinput

import (
	"errors"
	"net/url"
	"regexp"
	"strings"
)

// password matches the password of a URL, even if it has characters that should have been percent-encoded.
var password = regexp.MustCompile(`(://[^/\s:"]*:)[^\s"]*@`)

// HidePasswords redacts the passwords of the URLs in a text, in the manner of [url.URL.Redacted].
func HidePasswords(text string) string {
	if !strings.Contains(text, "@") {
		return text
	}
	const nextURL = ",http" // a match must not extend into the next element of a list
	elements := strings.Split(text, nextURL)
	for i, element := range elements {
		elements[i] = password.ReplaceAllString(element, "${1}xxxxx@")
	}
	return strings.Join(elements, nextURL)
}

// ParseURL parses the result of [URL]. The error quotes neither the URL nor a part of its password.
func ParseURL(s string) (*url.URL, error) {
	u, err := url.Parse(URL(s))
	if err != nil && strings.Contains(s, "@") {
		return nil, errors.New("it is invalid; percent-encode the special characters of a password, such as %2F for /")
	}
	return u, errors.Unwrap(err)
}

// ShownURL returns a URL as the user has typed it, but without its password.
func ShownURL(s string) string {
	at := strings.LastIndex(s, "@")
	if at < 0 {
		return s
	}
	return HidePasswords(URL(strings.NewReplacer(" ", "", `"`, "").Replace(s[:at]) + s[at:]))
}
