package pipeline

import (
	"errors"
	"net"
	"os"
)

// This file words the failures of upstreams. The code that notices one often has only a response, so the error holds the rest of a
// sentence, and UpstreamFailure supplies the upstream's name as its subject.

// Unnamed stands in for the name of an upstream where that is not known.
const Unnamed = "the server"

// nameable is an error that can use the name of its upstream.
type nameable interface{ About(name string) string }

type fault struct {
	predicate string
	causes    []error
}

// NewFault returns an error that says what an upstream has done, such as "ended its response without a result". The error wraps the
// causes without repeating their text.
func NewFault(predicate string, causes ...error) error { return &fault{predicate, causes} }

func (f *fault) About(name string) string { return name + " " + f.predicate }
func (f *fault) Error() string            { return f.About(Unnamed) }
func (f *fault) Unwrap() []error          { return f.causes }

type alreadyNamed struct{ error }

// AlreadyNamed marks an error whose text names its upstream, and so needs no introduction.
func AlreadyNamed(err error) error { return alreadyNamed{err} }

func (e alreadyNamed) About(string) string { return e.Error() }
func (e alreadyNamed) Unwrap() error       { return e.error }

// namedError is an upstream's failure as the audit log gets it.
type namedError struct {
	name string
	err  error
}

func (e namedError) Error() string { return About(e.name, e.err) }
func (e namedError) Unwrap() error { return e.err }

// About words an upstream's failure for operators. It does not unwrap err to find better words, because a wrapper may have masked a secret
// in the text of its cause.
func About(name string, err error) string {
	if e, ok := err.(nameable); ok {
		return e.About(name)
	}
	if problem := networkProblem(err); problem != "" {
		return name + " " + problem + " (" + err.Error() + ")"
	}
	return "the request to " + name + " failed: " + err.Error()
}

// aboutForCaller is like About, but leaves out addresses.
func aboutForCaller(name string, err error) string {
	if errors.Is(err, ErrTimeout) {
		return About(name, ErrTimeout)
	}
	if problem := networkProblem(err); problem != "" {
		return name + " " + problem + " (" + WithoutAddress(err).Error() + ")"
	}
	return About(name, err)
}

// networkProblem returns what a network error shows about an upstream, or "" for another error.
func networkProblem(err error) string {
	op, isNetwork := errors.AsType[*net.OpError](err)
	switch {
	case errors.As(err, new(*net.DNSError)), isNetwork && op.Op == "dial":
		return "cannot be reached"
	case isNetwork:
		return "gave no result, because the connection failed"
	}
	return ""
}

// WithoutAddress returns the cause of a network error, without the addresses of upstreams and name servers, which a caller may not see.
func WithoutAddress(err error) error {
	if errors.As(err, new(*net.DNSError)) {
		return errors.New("its name cannot be resolved")
	}
	op, ok := errors.AsType[*net.OpError](err)
	if !ok {
		return err
	}
	if call, ok := errors.AsType[*os.SyscallError](op.Err); ok {
		return call.Err
	}
	return WithoutAddress(op.Err) // the failure to reach a proxy holds a second error, with the proxy's address
}

// serverName returns the name by which messages refer to a request's upstream.
func serverName(req *Request) string {
	if req.Upstream == nil || req.IsAggregate() {
		return Unnamed
	}
	return req.Upstream.Name
}
