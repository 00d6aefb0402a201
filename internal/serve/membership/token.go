package membership

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// The text of a token is tokenPrefix, followed by these bytes in base 32:
//
//	pool (8) | generation (4, big-endian) | secret (32) | checksum (4)
const (
	tokenPrefix   = "signpost-join-"
	checksumBytes = 4
	maxTokenFile  = 4 << 10
)

var tokenEncoding = base32.StdEncoding.WithPadding(base32.NoPadding)

// token admits machines to a pool. A token of a higher generation replaces it.
type token struct {
	Pool       [8]byte
	Generation uint32
	Secret     [32]byte
}

// newToken returns the first token of a new pool.
func newToken() token {
	var t token
	rand.Read(t.Pool[:])
	return t.next()
}

// next returns a token that replaces t.
func (t token) next() token {
	t.Generation++
	rand.Read(t.Secret[:])
	return t
}

func (t token) poolID() string { return hex.EncodeToString(t.Pool[:]) }

// String omits the secret, so that it cannot reach a log by accident.
func (t token) String() string { return fmt.Sprintf("token %d of pool %s", t.Generation, t.poolID()) }

// text returns the content of a token file, without the newline.
func (t token) text() string {
	raw, _ := binary.Append(nil, binary.BigEndian, t) // all fields have a fixed size
	sum := sha256.Sum256(raw)
	return tokenPrefix + strings.ToLower(tokenEncoding.EncodeToString(append(raw, sum[:checksumBytes]...)))
}

// parseToken is the inverse of text. It ignores case, quotes and white space, which pasting may add. Its errors do not contain the
// input.
func parseToken(text string) (t token, err error) {
	text = strings.ToLower(strings.Trim(strings.Join(strings.Fields(text), ""), `"'`))
	encoded, ok := strings.CutPrefix(text, tokenPrefix)
	if !ok {
		return t, errors.New("it is not a join token, which begins with " + tokenPrefix)
	}
	raw, err := tokenEncoding.DecodeString(strings.ToUpper(encoded))
	if err == nil && len(raw) == binary.Size(t)+checksumBytes {
		content, checksum := raw[:binary.Size(t)], raw[binary.Size(t):]
		if sum := sha256.Sum256(content); bytes.Equal(checksum, sum[:checksumBytes]) {
			_, err = binary.Decode(content, binary.BigEndian, &t)
			return t, err
		}
	}
	return t, errors.New("the join token is incomplete or mistyped")
}

// CreateToken writes the token of a pool that does not exist yet to a new file.
func CreateToken(path string) error {
	if _, err := os.Lstat(path); err == nil {
		return advice.Errorf("%s already exists; to replace the token of a pool, use %s", path, advice.RotateToken.With())
	}
	_, err := secretfile.ReadOrCreate(path, []byte(newToken().text()+"\n"))
	return err
}

// readToken reads a token file, and makes it private.
func readToken(path string) (token, error) {
	content, err := userinput.ReadFile(path, maxTokenFile)
	if err != nil {
		return token{}, fmt.Errorf("read the join token: %w", err)
	}
	t, err := parseToken(string(content))
	if err != nil {
		return token{}, fmt.Errorf("%s: %w; copy the file %s from the data directory of a member", path, err, TokenFile)
	}
	secretfile.Protect(path)
	return t, nil
}
