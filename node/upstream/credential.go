package upstream

import (
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/upstream/cloud"
	"github.com/sallyport-gateway/sallyport/transport"
)

// Credential holds the secrets to add to a request to an upstream. The zero value adds nothing.
type Credential struct {
	ID         string
	Generation uint64
	Header     []Field
	Query      crypto.Secret
	// URL is the query of the upstream's own URL, which is stored sealed.
	URL crypto.Secret
	// AWS signs each request, if it is not nil.
	AWS *cloud.AWSKey
}

// Field is an HTTP header with a secret value.
type Field struct {
	Name  string
	Value crypto.Secret
}

// Authorization exposes the secrets, in the form that the transport adds to a request.
func (c Credential) Authorization() transport.Authorization {
	a := transport.Authorization{Header: make([]transport.Field, len(c.Header)), Query: c.URL.ExposeString()}
	for i, f := range c.Header {
		a.Header[i] = transport.Field{Name: f.Name, Value: f.Value.ExposeString()}
	}
	if a.Query != "" && !c.Query.Empty() {
		a.Query += "&"
	}
	a.Query += c.Query.ExposeString()
	return a
}

// Equal reports whether two credentials add the same values to a request.
func (c Credential) Equal(o Credential) bool {
	same := func(x, y Field) bool { return x.Name == y.Name && x.Value.Equal(y.Value) }
	return slices.EqualFunc(c.Header, o.Header, same) && c.Query.Equal(o.Query) && c.URL.Equal(o.URL) &&
		(c.AWS == nil) == (o.AWS == nil) && (c.AWS == nil || c.AWS.Session.Equal(o.AWS.Session))
}

// secretName matches the URL parameters that hold secrets. Others, such as a project name, may legitimately appear in responses.
var secretName = regexp.MustCompile(`(?i)^$|key|token|secret|auth|pass|pwd|sig|cred`)

// Secrets returns the values that must not appear in the upstream's responses.
func (c Credential) Secrets() (secrets []crypto.Secret) {
	for _, f := range c.Header {
		secrets = append(secrets, f.Value)
	}
	if c.AWS != nil {
		secrets = append(secrets, c.AWS.Session)
	}
	secrets = append(secrets, valuesIn(c.Query, func(string) bool { return true })...)
	return append(secrets, valuesIn(c.URL, secretName.MatchString)...)
}

// valuesIn returns the values of the query parameters whose names satisfy wanted. A part without a value counts as a value named "".
func valuesIn(query crypto.Secret, wanted func(name string) bool) (values []crypto.Secret) {
	for part := range strings.SplitSeq(query.ExposeString(), "&") {
		name, value, named := strings.Cut(part, "=")
		if !named || strings.Trim(value, "=") == "" {
			name, value = "", part
		}
		if plain, err := url.QueryUnescape(value); err == nil {
			value = plain
		}
		if value != "" && wanted(name) {
			values = append(values, crypto.SecretString(value))
		}
	}
	return values
}
