package credential

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/masking"
	"github.com/sallyport-gateway/sallyport/node/credential/cloud"
	"github.com/sallyport-gateway/sallyport/transport"
)

// Credential holds the secrets to add to a request to an upstream. The zero value adds nothing.
type Credential struct {
	ID           string
	Generation   uint64
	AccountIndex uint64 // see raftfsm.Credential
	Header       []Field
	Path         []Field // the values for the placeholders in the URL's path
	Query        crypto.Secret
	// URL is the query of the upstream's own URL, which is stored sealed.
	URL crypto.Secret
	// AWS signs each request, if it is not nil.
	AWS *cloud.AWSKey
	// plainHeaders are sent with the secrets, so that a signature covers them.
	plainHeaders map[string]string
}

// Field is an HTTP header or a placeholder, with its secret value.
type Field struct {
	Name  string
	Value crypto.Secret
}

// Authorization exposes the secrets, in the form that the transport adds to a request.
func (c Credential) Authorization() transport.Authorization {
	a := transport.Authorization{Header: make([]transport.Field, len(c.Header), len(c.Header)+len(c.plainHeaders))}
	a.Query = c.URL.ExposeString()
	for i, f := range c.Header {
		a.Header[i] = transport.Field{Name: f.Name, Value: f.Value.ExposeString()}
	}
	for name, value := range c.plainHeaders {
		a.Header = append(a.Header, transport.Field{Name: name, Value: value})
	}
	for _, f := range c.Path {
		a.Path = append(a.Path, transport.Field{Name: f.Name, Value: f.Value.ExposeString()})
	}
	if a.Query != "" && !c.Query.Empty() {
		a.Query += "&"
	}
	a.Query += c.Query.ExposeString()
	return a
}

// Equal reports whether two credentials add the same secrets to a request.
func (c Credential) Equal(o Credential) bool {
	same := func(x, y Field) bool { return x.Name == y.Name && x.Value.Equal(y.Value) }
	if !slices.EqualFunc(c.Header, o.Header, same) || !slices.EqualFunc(c.Path, o.Path, same) {
		return false
	}
	if !c.Query.Equal(o.Query) || !c.URL.Equal(o.URL) {
		return false
	}
	return (c.AWS == nil) == (o.AWS == nil) && (c.AWS == nil || c.AWS.Session.Equal(o.AWS.Session))
}

// Secrets returns the values that must not appear in the upstream's responses.
func (c Credential) Secrets() (secrets []crypto.Secret) {
	for _, f := range c.Header {
		secrets = append(secrets, f.Value)
	}
	for _, f := range c.Path {
		secrets = append(secrets, f.Value)
	}
	if c.AWS != nil {
		secrets = append(secrets, c.AWS.Session)
	}
	for p := range masking.Parameters(c.Query.ExposeString()) {
		secrets = appendParameter(secrets, p)
	}
	for p := range masking.Parameters(c.URL.ExposeString()) {
		if p.IsMasked() {
			secrets = appendParameter(secrets, p)
		}
	}
	return secrets
}

// appendParameter appends a parameter's value, and also the form in which a server that reads plus signs as spaces echoes it.
func appendParameter(secrets []crypto.Secret, p masking.Parameter) []crypto.Secret {
	if strings.Contains(p.Value, "+") {
		secrets = append(secrets, crypto.SecretString(strings.ReplaceAll(p.Value, "+", " ")))
	}
	return append(secrets, crypto.SecretString(p.Value))
}
