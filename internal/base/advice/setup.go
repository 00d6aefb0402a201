package advice

import (
	"cmp"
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

// ForPage returns the Setup for the operators' pool page. Any member can relay the page of a joined pool; see FillPage.
func (s Setup) ForPage() Setup {
	if s.Joined() {
		return s.WithoutPaths()
	}
	return s
}

// FillPage puts the data directory into a document whose commands were completed by the result of ForPage. escape encodes text in the
// document's format.
func (s Setup) FillPage(document string, escape func(string) string) string {
	return strings.ReplaceAll(document, flagData+" "+UnknownDir, flagData+" "+escape(quote(s.DataDir)))
}

// Complete gives each command in a message the flags that it needs on this machine. It is idempotent.
func (s Setup) Complete(message string) string {
	return mapCommands(message, func(call *invocation) {
		switch {
		case call.command.target == noDaemon:
		case s.Joined():
			s.completeForMember(call)
		case call.access[flagData] == "":
			s.completeForAdminPort(call)
		}
	})
}

func (s Setup) completeForMember(call *invocation) {
	machine := cmp.Or(call.access[flagAdmin], s.Indexer)
	call.access = map[string]string{flagData: s.DataDir}
	if call.command.target == indexer {
		call.access[flagAdmin] = text.Host(machine)
	}
}

func (s Setup) completeForAdminPort(call *invocation) {
	own := s.Indexer
	switch call.command.target {
	case assigner:
		own = s.Assigner
	case anyDaemon:
		own = cmp.Or(s.Assigner, s.Indexer)
	}
	access := call.access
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
func AtIndexer(message, adminURL, tokenFile string) string {
	return mapCommands(message, func(call *invocation) {
		if t := call.command.target; t == indexer || t == owners {
			call.access = map[string]string{flagAdmin: adminURL, flagTokenFile: tokenFile}
		}
	})
}

// Reword returns an error that wraps err, and whose text has been passed through a function such as Setup.Complete. It returns nil
// if err is nil.
func Reword(err error, change func(string) string) error {
	if err == nil {
		return nil
	}
	return &rewordedError{change(err.Error()), err}
}

type rewordedError struct {
	text string
	err  error
}

func (e *rewordedError) Error() string { return e.text }
func (e *rewordedError) Unwrap() error { return e.err }
