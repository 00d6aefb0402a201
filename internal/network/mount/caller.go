package mount

import "context"

type callerKey struct{}

// WithCaller returns the context for a request whose sender the owner of the port has authenticated under the given name.
func WithCaller(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, callerKey{}, name)
}

// Caller returns the name from WithCaller, or "" if there is none.
func Caller(ctx context.Context) string {
	name, _ := ctx.Value(callerKey{}).(string)
	return name
}

type machineKey struct{}

// WithMachine returns the context for a request from a member of the pool, which others reach at the given host:port.
func WithMachine(ctx context.Context, address string) context.Context {
	return context.WithValue(ctx, machineKey{}, address)
}

// Machine returns the address from WithMachine, or "" if there is none.
func Machine(ctx context.Context) string {
	address, _ := ctx.Value(machineKey{}).(string)
	return address
}
