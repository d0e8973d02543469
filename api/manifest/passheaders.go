package manifest

import (
	"fmt"
	"net/http"
	"slices"

	"golang.org/x/net/http/httpguts"

	"github.com/sallyport-gateway/sallyport/internal/headername"
)

func canonicalHeaders(names []string) (canonical []string) {
	for _, name := range names {
		canonical = append(canonical, http.CanonicalHeaderKey(name))
	}
	return canonical
}

func (u *Upstream) validatePassHeaders(p *Problems) {
	c := &u.Spec.Credential
	own := append(canonicalHeaders(namesOf(c.Headers)), http.CanonicalHeaderKey(c.Header.Name), http.CanonicalHeaderKey(c.TokenHeader.Name))
	for i, name := range canonicalHeaders(u.Spec.PassHeaders) {
		at := fmt.Sprintf("/spec/passHeaders/%d", i)
		switch {
		case !httpguts.ValidHeaderFieldName(name):
			p.add(at, "%q is not a valid header name", name)
		case slices.Contains(own, name):
			p.add(at, "%s carries the credential, so callers may not set it", name)
		case headername.IsReserved(name):
			p.add(at, "%s is reserved for identity or protocol data, so callers may not set it: use a custom header, such as X-Tenant", name)
		case slices.Contains(canonicalHeaders(u.Spec.PassHeaders[:i]), name):
			p.add(at, "%s is listed twice", name)
		}
	}
}
