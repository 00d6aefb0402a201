package admin

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"

	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
)

// limitBodies limits the size of request bodies, depending on the path.
func limitBodies(h http.Handler) http.Handler {
	limits := map[string]int64{
		PoolMapPath: MaxPoolMapBytes, poolMapPatchPath: MaxPoolMapBytes, PoolStatePath: MaxPoolMapBytes,
		roleops.OrdersPath: roleops.MaxOrdersBytes,
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, cmp.Or(limits[r.URL.Path], maxRequestBody))
		h.ServeHTTP(w, r)
	})
}

// errNoBody is returned by readBody for an empty body. Its text matches that of encoding/json.
var errNoBody error = &kindError{ErrBadRequest, "unexpected end of JSON input"}

// readBody decodes a JSON body that may contain peer IDs. It ignores unknown fields, so that a newer assigner can add
// some.
func readBody(r *http.Request, v any) error {
	b, err := io.ReadAll(r.Body)
	if err != nil {
		return badRequest(err)
	}
	if len(b) == 0 {
		return errNoBody
	}
	if hasOverlongBase58(b) {
		return badRequest(fmt.Errorf("peer ID or CID too long: limit %d characters", userinput.MaxPeerText))
	}
	if err := json.Unmarshal(b, v); err != nil {
		return badRequest(err)
	}
	return nil
}

// overlongBase58 matches text in base58 or base36, with the prefix of a peer ID or of a CID.
var overlongBase58 = regexp.MustCompile(`^[1QzZkK][[:alnum:]]+$`)

// hasOverlongBase58 reports whether the JSON text b contains a string that looks like base58 or base36, and is longer
// than any peer ID. Decoding such a string takes quadratic time.
func hasOverlongBase58(b []byte) bool {
	for {
		at := bytes.IndexByte(b, '"')
		if at < 0 {
			return false
		}
		b = b[at+1:]
		if len(b) > userinput.MaxPeerText && overlongBase58.Match(b[:userinput.MaxPeerText+1]) {
			return true
		}
	}
}

// readJSON decodes the request body, rejecting unknown fields and trailing data. limitBodies limits its size.
func readJSON(r *http.Request, v any) error {
	d := json.NewDecoder(r.Body)
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return badRequest(err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return badRequest(errors.New("unexpected data after the JSON value"))
	}
	return nil
}

// boolParam parses a Boolean query parameter, which defaults to false.
func boolParam(r *http.Request, key string) (bool, error) {
	text := r.URL.Query().Get(key)
	is, err := strconv.ParseBool(cmp.Or(text, "false"))
	if err != nil {
		return false, kindError{ErrBadRequest, "bad value for " + key + ": " + text}
	}
	return is, nil
}
