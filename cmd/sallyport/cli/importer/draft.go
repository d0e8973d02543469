package importer

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/loopback"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
)

const oldTransportRemedy = "use its streamable HTTP address (often /mcp), " +
	"or bridge it with sallyport host and mcp-remote (docs/guides/sse-servers.md)"

// draft converts a remote server into an upstream. If that is impossible, it records the problem and returns false.
func (p *parser) draft(label string, s spec) (Upstream, bool) {
	switch strings.NewReplacer("-", "", "_", "").Replace(strings.ToLower(s.transport)) {
	case "", "http", "streamablehttp", "streamable", "remote":
	case "sse":
		p.problem(label, "the server uses the HTTP+SSE transport of 2024: %s", oldTransportRemedy)
		return Upstream{}, false
	default:
		p.problem(label, "the transport %q is not streamable HTTP, the only one that Sallyport supports", s.transport)
		return Upstream{}, false
	}
	address, unresolved := p.expand(strings.TrimSpace(s.url), s.env, true)
	if len(unresolved) > 0 {
		p.problem(label, "its address refers to %s, which has no value; set it and import again", strings.Join(unresolved, ", "))
		return Upstream{}, false
	}
	u, err := checkAddress(address)
	if err != nil {
		p.problem(label, "%v", err)
		return Upstream{}, false
	}

	draft := Upstream{URL: address, Notes: s.notes}
	draft.Headers, draft.PlainHeaders = p.headers(label, s)
	note := func(format string, args ...any) { draft.Notes = append(draft.Notes, fmt.Sprintf(format, args...)) }
	if _, presents := draft.Headers["Authorization"]; s.oauth && !presents {
		draft.OAuth, draft.Scopes = true, s.scopes
		for _, name := range slices.Sorted(maps.Keys(draft.Headers)) {
			note("the header %s is left out: the gateway sends each user's OAuth token instead", name)
		}
		draft.Headers = nil
	}
	if s.disabled {
		note("the server is disabled in the client")
	}
	if loopback.IsHost(u.Hostname()) {
		note("its address is on this machine, so nodes on other machines cannot reach it")
	}
	if strings.HasSuffix(u.Path, "/sse") {
		note("its address ends in /sse: if it supports only the HTTP+SSE transport of 2024, %s", oldTransportRemedy)
	}
	draft.HasVariableInAddress = withoutQuery(address) != withoutQuery(strings.TrimSpace(s.url))
	return draft, true
}

// withoutQuery returns the part of an address that is visible to anyone who may read the upstream.
func withoutQuery(address string) string {
	address, _, _ = strings.Cut(address, "?")
	return address
}

// headers returns the server's secret and plain headers. A header with an unresolved or invalid value is left out and reported.
func (p *parser) headers(label string, s spec) (secret map[string]crypto.Secret, plain map[string]string) {
	secret, plain = map[string]crypto.Secret{}, map[string]string{}
	for _, h := range s.headers {
		name := http.CanonicalHeaderKey(h.name)
		value, unresolved := p.expand(h.value, s.env, false)
		value = strings.TrimSpace(value)
		character, hidden := textfile.Invisible([]byte(value))
		switch {
		case !httpguts.ValidHeaderFieldName(name):
			p.problem(label, "%q is not the name of a header; it is left out", h.name)
		case manifest.IsReservedHeader(name), name == "User-Agent":
			// Skip the headers that the gateway sets itself.
		case len(unresolved) > 0:
			p.problem(label, "the header %s refers to %s, which has no value; it is left out: add it to the server's credential with apply",
				name, strings.Join(unresolved, ", "))
		case hidden:
			p.problem(
				label, "the value of the header %s has an invisible character (%s), perhaps copied from a web page; it is left out", name,
				character,
			)
		case value == "" || len(value) > maxValue || !httpguts.ValidHeaderFieldValue(value):
			p.problem(label, "the value of the header %s is empty or not allowed in a header; it is left out", name)
		case isPlainHeader(h, value):
			plain[name] = value
			delete(secret, name)
		default:
			secret[name] = crypto.SecretString(value)
			delete(plain, name)
		}
	}
	return secret, plain
}

func checkAddress(address string) (*url.URL, error) {
	u, err := url.Parse(address)
	if character, hidden := textfile.Invisible([]byte(address)); hidden {
		return nil, fmt.Errorf("its address has an invisible character (%s): retype the address", character)
	}
	isHTTPURL := err == nil && u.Hostname() != "" && (u.Scheme == "http" || u.Scheme == "https")
	switch {
	// Do not include the error of url.Parse: it quotes the address, which may contain a password.
	case !isHTTPURL || len(address) > maxValue:
		return nil, errors.New("its address is not an http or https URL")
	case u.User != nil:
		return nil, errors.New("its address contains a user or password; remove them and give them as a header")
	case u.Scheme == "http" && !loopback.IsHost(u.Hostname()):
		return nil, fmt.Errorf("its address %s://%s is plain http, which would send the credential unencrypted; "+
			"use https, or add the server by hand with insecure: true", u.Scheme, u.Host)
	}
	return u, nil
}
