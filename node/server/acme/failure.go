package acme

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const maxRetryAfter = 7 * 24 * time.Hour

// finalError is a failure after which an order cannot be resumed. name is the domain name that caused it, if one did.
type finalError struct {
	error
	name string
}

// problemOf returns the server's problem document in err, or an empty one.
func problemOf(err error) acme.Problem {
	p, _ := errors.AsType[acme.Problem](err)
	return p
}

// refused reports whether a problem is a permanent refusal, which a retry would not change.
func refused(p acme.Problem) bool {
	return p.Status/100 == 4 && p.Status != http.StatusTooManyRequests &&
		p.Type != acme.ProblemTypeRateLimited && p.Type != acme.ProblemTypeBadNonce
}

// fail records that a certificate order failed. If the ACME server was only unreachable, the order stays open, since its certificate may
// have been issued already.
func (i *Issuer) fail(ctx context.Context, o raftfsm.ACMEOrder, cause error) error {
	if ctx.Err() != nil {
		return ctx.Err() // this node stops leading, and the next leader resumes the order
	}
	problem := problemOf(cause)
	final, isFinal := errors.AsType[finalError](cause)
	if isFinal || refused(problem) {
		o.CSR, o.URL = nil, ""
	}
	name := final.name
	switch _, untrusted := errors.AsType[x509.UnknownAuthorityError](cause); {
	case untrusted:
		cause = fmt.Errorf("%w: give voters the ACME server's roots with --acme-ca-cert", cause)
	case problem.Type == acme.ProblemTypeExternalAccountRequired:
		cause = fmt.Errorf("%w: set --acme-eab-key-id and --acme-eab-key-file on voters", cause)
	case problem.Type == acme.ProblemTypeRejectedIdentifier:
		name = rejectedName(problem, o.Names)
	case problem.Type == acme.ProblemTypeAccountDoesNotExist:
		if err := i.saveAccount(ctx, ""); err != nil { // clear the account, so that the next try registers its key again
			return err
		}
	}
	count := max(o.Failure.Count, failedNames(i.Store.Read(), i.Directory)[name].Count) + 1
	retry := i.Now().Add(max(backoff(count), min(i.server.retryAfter, maxRetryAfter)))
	text := strings.ToValidUTF8(fmt.Sprintf("%.1000s", cause), "?")
	o.Challenge, o.Failure = nil, raftfsm.ACMEFailure{Count: count, Error: text, Name: name, RetryTime: retry.UnixMilli()}
	i.Log.Warn("a request to the ACME server failed", "for", o.Node, "names", o.Names, "error", text, "retry", retry.UTC())
	return i.save(ctx, &o)
}

// rejectedName finds the domain name that an ACME error is about. The structured subproblems are optional, so the error's text is searched
// too.
func rejectedName(p acme.Problem, names []string) (found string) {
	for _, sub := range p.Subproblems {
		if slices.Contains(names, sub.Identifier.Value) {
			return sub.Identifier.Value
		}
	}
	for _, name := range names {
		if strings.Contains(p.Detail, name) && len(name) > len(found) { // prefer the longest match, because one name may be the suffix of another
			found = name
		}
	}
	return found
}
