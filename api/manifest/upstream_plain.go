package manifest

import (
	"maps"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/sallyport-gateway/sallyport/internal/masking"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxPlainValueBytes is the limit that common servers have for one header.
const maxPlainValueBytes = 8 << 10

func plainHeaderPointer(name string) string {
	return "/spec/plainHeaders/" + strings.NewReplacer("~", "~0", "/", "~1").Replace(name)
}

func (s *UpstreamSpec) validatePlainHeaders(p *Problems) {
	c := &s.Credential
	secret := canonicalHeaders(append(namesOf(c.Headers), c.Header.Name, c.TokenHeader.Name))
	seen := map[string]bool{}
	for _, written := range slices.Sorted(maps.Keys(s.PlainHeaders)) {
		at := plainHeaderPointer(written)
		name := http.CanonicalHeaderKey(written)
		value := s.PlainHeaders[written]
		checkHeaderName(at, written, p)
		switch {
		case name == "":
		case name == "Authorization" || name == "Proxy-Authorization" || name == "Cookie":
			p.add(at, "%s carries a secret, and plain headers are stored in clear: move it to spec.credential", written)
		case slices.Contains(secret, name):
			p.add(at, "%s is also in spec.credential: remove one of them", written)
		case slices.Contains(canonicalHeaders(s.PassHeaders), name):
			p.add(at, "%s is also in spec.passHeaders: remove one of them", written)
		case c.Grant == raftfsm.GrantAWSSigV4 && isAWSSignatureHeader(name):
			p.add(at, "%s is part of the signature", written)
		case seen[name]:
			p.add(at, "%s is listed twice", written)
		}
		seen[name] = true
		switch hidden, found := textfile.Invisible([]byte(value)); {
		case value == "":
			p.add(at, "is empty: give a value, or remove the header")
		case len(value) > maxPlainValueBytes:
			p.add(at, "is larger than 8 KiB")
		case found:
			p.add(at, "%s", invisibleProblem(hidden))
		case !httpguts.ValidHeaderFieldValue(value) || strings.TrimSpace(value) != value:
			p.add(at, "%s", invalidHeaderValue)
		}
	}
}

// canonicalPlainHeaders returns the plain headers by canonical name, or nil if there are none.
func (s *UpstreamSpec) canonicalPlainHeaders() (headers map[string]string) {
	for name, value := range s.PlainHeaders {
		if headers == nil {
			headers = map[string]string{}
		}
		headers[http.CanonicalHeaderKey(name)] = value
	}
	return headers
}

func (s *UpstreamSpec) plainHeaderWarnings() (warnings []string) {
	for _, name := range slices.Sorted(maps.Keys(s.PlainHeaders)) {
		var message string
		switch value := s.PlainHeaders[name]; {
		case HasVariable([]byte(value)):
			message = "contains ${NAME}, which is sent as it is: write the value itself"
		case masking.IsSecretName(name) && masking.LooksRandom(value) && !isKeyHeader(name, value): // KeyAdvice reports the others
			message = "seems to be a secret, but is stored in clear and not masked: move it to spec.credential.headers"
		default:
			continue
		}
		warnings = append(warnings, Problem{Pointer: plainHeaderPointer(name), Message: message}.Error())
	}
	return warnings
}

// MaskingNote names the parameters of the URL that are not masked in responses, or is empty. It is no warning, because such parameters are
// usually settings.
func (u *Upstream) MaskingNote() string {
	_, query, _ := strings.Cut(u.Spec.URL, "?")
	var names []string
	for p := range masking.Parameters(query) {
		// A part without a name is not quoted, because it may be a short key.
		if p.Name != "" && p.Value != raftfsm.Hidden && !p.IsMasked() && !slices.Contains(names, p.Name) {
			names = append(names, p.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "these parameters of its URL are not masked in responses: " + strings.Join(names, ", ") +
		"; if one is a secret, move it to spec.credential.query, which masks values of 12 or more characters"
}
