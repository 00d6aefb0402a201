package advice

import "fmt"

// suggestion is an error whose message suggests commands.
type suggestion struct {
	message Text
	err     error
}

func (s *suggestion) Error() string { return s.message.words }
func (s *suggestion) Unwrap() error { return s.err }

// Errorf is like [fmt.Errorf]. The error suggests the commands of each argument that is a Text or an error.
func Errorf(format string, args ...any) error {
	return commandsIn(args).InError(fmt.Errorf(format, args...))
}

// InError returns an error that wraps err, and whose message suggests these commands.
func (list Commands) InError(err error) error {
	if list == "" {
		return err
	}
	return &suggestion{list.In(err.Error()), err}
}

// CommandsOf returns the commands that an error suggests, including those of the errors that it wraps.
func CommandsOf(err error) (all Commands) {
	switch err := err.(type) {
	case *suggestion:
		return err.message.commands
	case interface{ Unwrap() error }:
		return CommandsOf(err.Unwrap())
	case interface{ Unwrap() []error }:
		for _, inner := range err.Unwrap() {
			all = all.And(CommandsOf(inner))
		}
	}
	return all
}

// Reword returns an error that wraps err, and whose message has been passed through a function such as [Setup.Complete]. It returns
// err itself if that suggests no command, or is nil.
func Reword(err error, change func(Text) Text) error {
	commands := CommandsOf(err)
	if commands == "" {
		return err
	}
	return &suggestion{change(commands.In(err.Error())), err}
}
