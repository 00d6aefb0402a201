package httpheader

// ErrorKind is the response header that names the kind of an error. Clients decide by its value, and only display the body.
const ErrorKind = "X-Signpost-Error"

// Values of ErrorKind that are used outside package admin, which defines the others.
const (
	KindUnavailable  = "unavailable"   // the request may succeed later
	KindUnauthorized = "unauthorized"  // the admin token is missing or wrong
	KindOtherUser    = "other-user"    // the listener accepts only certain local users
	KindNotLocalhost = "not-localhost" // the listener accepts only requests for localhost
	KindStarting     = "starting"      // the daemon is not ready yet
	KindCrowded      = "crowded"       // too many new publishers at the announced address have never worked
)
