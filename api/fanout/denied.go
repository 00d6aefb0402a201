package fanout

import (
	"errors"

	"github.com/signpost-index/signpost/api/find"
)

// deniedBy returns the denial that err wraps, or nil.
func deniedBy(err error) *find.DeniedError {
	denied, _ := errors.AsType[*find.DeniedError](err)
	return denied
}

// denial is the one that counts of several backends' denials of one question.
type denial struct {
	name string // of the backend
	err  *find.DeniedError
}

// add takes the denial of a backend, nil for none. A denial of the key itself counts before
// a denial of one backend's results, and then that of the first backend by name. The order of
// the calls does not matter.
func (d *denial) add(name string, err *find.DeniedError) {
	switch {
	case err == nil:
	case d.err == nil, err.Whole() && !d.err.Whole(), err.Whole() == d.err.Whole() && name < d.name:
		d.name, d.err = name, err
	}
}

// whole tells whether the key itself is denied, and with it the results of all backends.
func (d *denial) whole() bool { return d.err != nil && d.err.Whole() }
