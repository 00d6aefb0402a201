package settings

import "errors"

// maxProblems is the number of problems in a settings file that an error lists.
const maxProblems = 10

// problems collects the first errors in a settings file.
type problems struct{ errs []error }

func (p *problems) add(err error) {
	if len(p.errs) == maxProblems {
		err = errors.New("further problems are not listed")
	}
	if !p.isFull() {
		p.errs = append(p.errs, err)
	}
}

// isFull reports whether further errors would be discarded, so that there is no need to look for them.
func (p *problems) isFull() bool { return len(p.errs) > maxProblems }

// err returns a usage error with a line for each problem, or nil.
func (p *problems) err() error {
	if len(p.errs) == 0 {
		return nil
	}
	return Misused("%w", errors.Join(p.errs...))
}
