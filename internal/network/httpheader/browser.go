package httpheader

import "net/http"

// IsFromBrowser reports whether a browser has sent the request. Sec-Fetch-Mode would not show that, because Node.js sends it too.
func IsFromBrowser(h http.Header) bool { return len(h["Sec-Fetch-Site"]) > 0 || len(h["Origin"]) > 0 }
