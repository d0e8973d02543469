package tokenclient

import (
	"bytes"
	"errors"
	"fmt"
	"mime"
	"net/url"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// members holds the top-level fields of a response body as JSON values.
type members map[string]jsontext.Value

// maxMembers bounds the number of fields in a response.
const maxMembers = 256

// These errors never quote the body, which may hold secrets.
var (
	errNotTokens   = errors.New("the response is not an OAuth token response")
	errUndelimited = errors.New("the response may be truncated: it has neither a length nor chunked encoding")
)

// parseBody parses JSON (RFC 6749 section 5.1) or form encoding, which some servers use. It rejects duplicate names and trailing data.
func parseBody(got reply) (members, error) {
	kind, _, _ := mime.ParseMediaType(got.header.Get("Content-Type"))
	switch body := bytes.TrimLeft(got.body, " \t\r\n"); {
	case len(body) > 0 && body[0] == '{':
		return parseJSON(body)
	case kind == "application/x-www-form-urlencoded", kind == "text/plain":
		if !got.delimited {
			return nil, errUndelimited
		}
		return parseForm(string(body))
	}
	return nil, errNotTokens
}

func parseJSON(body []byte) (members, error) {
	var m members
	if err := jsonv2.Unmarshal(body, &m); err != nil || len(m) > maxMembers {
		return nil, errNotTokens
	}
	return m, nil
}

func parseForm(body string) (members, error) {
	form, err := url.ParseQuery(body)
	if err != nil || len(form) == 0 || len(form) > maxMembers {
		return nil, errNotTokens
	}
	m := members{}
	for name, values := range form {
		if len(values) != 1 {
			return nil, errNotTokens
		}
		m[name], err = jsontext.AppendQuote(nil, values[0])
		if err != nil {
			return nil, errNotTokens
		}
	}
	return m, nil
}

// has reports whether a field is present and not null.
func (m members) has(name string) bool {
	value, ok := m[name]
	return ok && value.Kind() != 'n'
}

// text returns an optional string field.
func (m members) text(name string) (string, error) {
	if !m.has(name) {
		return "", nil
	}
	if m[name].Kind() != '"' {
		return "", fmt.Errorf("the response's %s is not a string", name)
	}
	return unquote(m[name]), nil
}

// texts returns an optional field that is a string or a list of strings.
func (m members) texts(name string) ([]string, error) {
	if !m.has(name) || m[name].Kind() != '[' {
		text, err := m.text(name)
		return []string{text}, err
	}
	var list []string
	if err := jsonv2.Unmarshal(m[name], &list); err != nil {
		return nil, fmt.Errorf("the response's %s is not a list of strings", name)
	}
	return list, nil
}

// nested returns a field that is an object.
func (m members) nested(name string) (members, bool) {
	if name == "" || !m.has(name) || m[name].Kind() != '{' {
		return nil, false
	}
	inner, err := parseJSON(m[name])
	return inner, err == nil
}

// scalars returns all string, number and boolean fields as strings.
func (m members) scalars() map[string]string {
	plain := map[string]string{}
	for name := range m {
		if text, ok := m.scalar(name); ok {
			plain[name] = text
		}
	}
	return plain
}

// scalar returns one element of scalars, without copying the tokens beside it.
func (m members) scalar(name string) (text string, ok bool) {
	switch value := m[name]; value.Kind() {
	case '"':
		return unquote(value), true
	case '0', 't', 'f':
		return string(value), true
	}
	return "", false
}

// isError reports whether the body is an error: it has an error field (RFC 6749 section 5.2), or ok is false, as at Slack.
func (m members) isError() bool {
	if ok, given := m["ok"]; given && ok.Kind() == 'f' {
		return true
	}
	e := m["error"]
	return m.has("error") && e.Kind() != 'f' && string(e) != `""`
}

// refreshToken returns the refresh token of an otherwise unusable response, if there is one.
func (m members) refreshToken() crypto.Secret {
	token, err := m.text("refresh_token")
	if err != nil || len(token) > maxTokenBytes {
		return crypto.Secret{}
	}
	return crypto.SecretString(token)
}

func unquote(value jsontext.Value) string {
	text, err := jsontext.AppendUnquote(nil, value)
	if err != nil {
		return "" // unreachable: the value was parsed before
	}
	return string(text)
}
