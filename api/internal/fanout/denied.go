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

// denial selects one denial when several backends deny the same lookup.
type denial struct {
	name string // name of the backend that returned err
	err  *find.DeniedError
}

// add records a backend's denial, and ignores a nil err. A denial of the key itself takes precedence over a denial of
// one backend's results. Ties go to the backend whose name sorts first, so the order of the calls does not matter.
func (d *denial) add(name string, err *find.DeniedError) {
	switch {
	case err == nil:
	case d.err == nil, err.Whole() && !d.err.Whole(), err.Whole() == d.err.Whole() && name < d.name:
		d.name, d.err = name, err
	}
}

// deniesKey reports whether the key itself is denied, which suppresses the results of all backends.
func (d *denial) deniesKey() bool { return d.err != nil && d.err.Whole() }

// deniesRecords reports whether a backend denied only its own records, because of their providers or context IDs.
func (d *denial) deniesRecords() bool { return d.err != nil && !d.err.Whole() }
