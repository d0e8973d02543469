package mcp

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"unicode/utf8"
)

const (
	base64Prefix = "=?base64?"
	base64Suffix = "?="
)

// EncodeHeaderValue Base64-encodes a value if it is not safe in an HTTP header (2026-07-28, streamable HTTP, "Value Encoding").
func EncodeHeaderValue(v string) string {
	if plainHeaderValue(v) {
		return v
	}
	return base64Prefix + base64.StdEncoding.EncodeToString([]byte(v)) + base64Suffix
}

func plainHeaderValue(v string) bool {
	if strings.HasPrefix(v, base64Prefix) && strings.HasSuffix(v, base64Suffix) {
		return false
	}
	for i := range len(v) {
		if c := v[i]; (c < 0x20 && c != '\t') || c > 0x7e {
			return false
		}
	}
	return v == strings.Trim(v, " \t")
}

// ErrHeaderValue means that a header value violates the MCP value encoding.
var ErrHeaderValue = errors.New("the header value is not encoded as MCP 2026-07-28 requires")

// DecodeHeaderValue reverses EncodeHeaderValue.
func DecodeHeaderValue(v string) (string, error) {
	if !strings.HasPrefix(v, base64Prefix) || !strings.HasSuffix(v, base64Suffix) || len(v) < len(base64Prefix)+len(base64Suffix) {
		for i := range len(v) {
			if c := v[i]; (c < 0x20 && c != '\t') || c > 0x7e {
				return "", fmt.Errorf("%w: found byte 0x%02x", ErrHeaderValue, c)
			}
		}
		return v, nil
	}
	b, err := base64.StdEncoding.Strict().DecodeString(v[len(base64Prefix) : len(v)-len(base64Suffix)])
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrHeaderValue, err)
	}
	if !utf8.Valid(b) {
		return "", fmt.Errorf("%w: the decoded value is not UTF-8", ErrHeaderValue)
	}
	return string(b), nil
}

// nameMember returns the member of params whose value the Mcp-Name header repeats for a method.
func nameMember(method string) (member string, named bool) {
	switch method {
	case "tools/call", "prompts/get":
		return "name", true
	case "resources/read":
		return "uri", true
	case "tasks/get", "tasks/update", "tasks/cancel":
		return "taskId", true
	}
	return "", false
}

// NamedBy returns the value that the Mcp-Name header must have. named is false if the method does not use the header.
func (m *Message) NamedBy() (value string, named bool) {
	switch member, named := nameMember(m.Method); member {
	case "name":
		return m.Name, named
	case "uri":
		return m.URI, named
	case "taskId":
		return m.TaskID, named
	}
	return "", false
}

// CheckHeaders compares the headers of a request with its body, as MCP 2026-07-28 requires (streamable HTTP, "Server Validation"). The
// error says which header is missing or differs.
func CheckHeaders(h http.Header, m *Message) error {
	version, err := single(h, HeaderVersion)
	if err != nil {
		return err
	}
	if m.Kind == Request && version != m.Meta.ProtocolVersion {
		return fmt.Errorf("header MCP-Protocol-Version says %q, the body's _meta says %q", version, m.Meta.ProtocolVersion)
	}
	method, err := single(h, HeaderMethod)
	if err != nil {
		return err
	}
	if method != m.Method {
		return fmt.Errorf("header Mcp-Method says %q, the body says %q", method, m.Method)
	}
	want, named := m.NamedBy()
	if !named {
		return nil
	}
	encoded, err := single(h, HeaderName)
	if err != nil {
		return err
	}
	name, err := DecodeHeaderValue(encoded)
	if err != nil {
		return fmt.Errorf("header Mcp-Name: %w", err)
	}
	if name != want {
		return fmt.Errorf("header Mcp-Name says %q, the body says %q", name, want)
	}
	return nil
}

func single(h http.Header, name string) (string, error) {
	switch v := h[name]; len(v) {
	case 0:
		return "", fmt.Errorf("header %s is missing", name)
	case 1:
		return strings.Trim(v[0], " \t"), nil
	default:
		return "", fmt.Errorf("header %s occurs %d times", name, len(v))
	}
}
