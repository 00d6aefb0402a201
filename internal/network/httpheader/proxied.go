package httpheader

import "net/http"

// IsProxied reports whether the header of a request shows that it has passed through an HTTP proxy.
func IsProxied(h http.Header) bool {
	return len(h["X-Forwarded-For"])+len(h["Forwarded"])+len(h["Via"])+len(h["X-Real-Ip"]) > 0
}
