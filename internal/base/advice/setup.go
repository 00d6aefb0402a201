package advice

import (
	"cmp"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/signpost-index/signpost/internal/base/text"
)

// The placeholders for what only the reader knows.
const (
	UnknownDir      = "DIR"
	UnknownFile     = "FILE"
	UnknownAssigner = "ASSIGNER_URL" // a separate indexer does not know the admin port of its assigner
)

// Setup says how commands on one machine reach the daemons. A daemon derives it from how it was started, and a command from its own
// flags. The zero value knows nothing, and leaves commands as they are.
type Setup struct {
	// DataDir is the data directory of signpost serve, or of another daemon that has joined its pool with a token. If it is set,
	// the only other field that applies is Indexer, which is then empty for the machine's own indexer.
	DataDir string

	Indexer, Assigner         string // admin URLs; empty if unknown
	TokenFile                 string
	TLSRoots, TLSCert, TLSKey string

	SecretFile string // the --index-secret of a separate indexer
}

// Joined reports whether the machines of the pool join with a token, instead of being listed in a pool file.
func (s Setup) Joined() bool { return s.DataDir != "" }

// WithoutPaths returns the Setup for a reader who may be on another machine, or may not be an operator. It has placeholders, which
// that reader's own Setup replaces.
func (s Setup) WithoutPaths() Setup {
	public := Setup{Indexer: s.Indexer, Assigner: s.Assigner}
	if s.Joined() {
		public.DataDir = UnknownDir
	}
	if s.TokenFile != "" {
		public.TokenFile = UnknownFile
	}
	return public
}

// DataDirHeader is the request header in which signpost pool page gives its data directory, escaped as in a URL query. Any member can
// relay the page of a joined pool.
const DataDirHeader = "X-Signpost-Data-Dir"

// ForPage returns the Setup of the operator who has sent a request from the pool page.
func (s Setup) ForPage(header http.Header) Setup {
	if !s.Joined() {
		return s
	}
	reader := s.WithoutPaths()
	dir, _ := url.QueryUnescape(header.Get(DataDirHeader)) // empty if invalid
	reader.DataDir = cmp.Or(dir, reader.DataDir)
	return reader
}

// Complete gives each command in a message the flags that it needs on this machine. It is idempotent.
func (s Setup) Complete(message Text) Text {
	return message.mapCommands(func(c *call) {
		switch {
		case c.command.target == noDaemon:
		case s.Joined():
			s.completeForMember(c)
		case c.access[flagData] == "":
			s.completeForAdminPort(c)
		}
	})
}

func (s Setup) completeForMember(c *call) {
	machine := cmp.Or(c.access[flagAdmin], s.Indexer)
	c.access = map[string]string{flagData: s.DataDir}
	if c.command.target == indexer {
		c.access[flagAdmin] = text.Host(machine)
	}
}

func (s Setup) completeForAdminPort(c *call) {
	own := s.Indexer
	switch c.command.target {
	case assigner:
		own = s.Assigner
	case anyDaemon:
		own = cmp.Or(s.Assigner, s.Indexer)
	}
	access := c.access
	if access[flagAdmin] == "" && own != "" {
		access[flagAdmin], access[flagTokenFile] = own, s.TokenFile
	}
	if named := access[flagTokenFile]; named != "" && s.TokenFile != "" && named != s.TokenFile {
		// The path is from another machine. The daemons of a pool usually share one token.
		if _, err := os.Stat(named); err != nil {
			access[flagTokenFile] = s.TokenFile
		}
	}
	if strings.HasPrefix(access[flagAdmin], "https://") && s != (Setup{}) {
		access[flagTLSRoots], access[flagTLSCert], access[flagTLSKey] = s.TLSRoots, s.TLSCert, s.TLSKey
	}
}

// AtIndexer directs the commands for an indexer in a message at the given one. An assigner applies it to messages from and about an
// indexer. tokenFile may be empty.
func AtIndexer(message Text, adminURL, tokenFile string) Text {
	return message.mapCommands(func(c *call) {
		if t := c.command.target; t == indexer || t == owners {
			c.access = map[string]string{flagAdmin: adminURL, flagTokenFile: tokenFile}
		}
	})
}
